using System.Diagnostics;
using Grpc.Core;
using Microsoft.Extensions.Logging;
using Outlast.DurableFunctions.Transport;

namespace Outlast.DurableFunctions.Dispatch;

/// <summary>
/// Decides whether this function app works, or another one at its site. All instances renew one claim under the app's
/// name, and none releases it. The claim only decides who attaches: completion tokens keep an overlap safe, so a host
/// that cannot reach the claim works rather than stops.
/// </summary>
internal sealed class SiteClaim(HubConnection connection, string app, TimeSpan duration, ILogger log)
{
    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(5);

    /// <summary>One call at a time, so that a late reply cannot overwrite a newer one.</summary>
    private readonly SemaphoreSlim calling = new(1);
    private readonly OutageLog outages = new(connection, log);
    private volatile Decision decision = new(MayWork: null, Rival: null);

    /// <summary>The holder's renewals may have failed too, so a passive host leaves it a whole duration to recover.</summary>
    private Stopwatch? sinceFailure;

    /// <summary>Whether this host has learned that another app holds the claim.</summary>
    public bool IsPassive => decision.MayWork == false;

    private TimeSpan RenewalInterval => duration / 6;

    /// <summary>Renews the claim, or waits for it to become free.</summary>
    public async Task RunAsync(CancellationToken stopping)
    {
        for (var failures = 0; !stopping.IsCancellationRequested;)
        {
            var node = connection.CurrentNode;
            var isRetry = false;
            try
            {
                await RenewAsync(node, stopping);
                failures = 0;
                outages.Clear();
            }
            catch (Exception error) when (!stopping.IsCancellationRequested)
            {
                var failure = error.AsRpcFailure();
                Report(node, failure, isFirst: failures++ == 0);
                isRetry = failure.IsTransient() || decision.MayWork is null;
            }
            catch (Exception)
            {
                return;
            }
            var pause = isRetry ? Backoff.DelayAsync(failures, stopping) : Task.Delay(RenewalInterval, stopping);
            await pause.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    /// <summary>Returns true once the decision is <paramref name="mayWork"/>, or false if the host stops first.</summary>
    public async Task<bool> WaitUntilAsync(bool mayWork, CancellationToken stopping)
    {
        for (var seen = decision; seen.MayWork != mayWork && !stopping.IsCancellationRequested; seen = decision)
        {
            await seen.Replaced.Task.WaitAsync(stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
        return !stopping.IsCancellationRequested;
    }

    /// <summary>Takes the claim from its holder, which learns that at its next renewal.</summary>
    public async Task TakeOverAsync()
    {
        await calling.WaitAsync();
        try
        {
            using var limit = new CancellationTokenSource(IsPassive ? Timeout.InfiniteTimeSpan : CallTimeout);
            var request = new P.ClaimSiteRequest { Holder = app, Seconds = (uint)duration.TotalSeconds, TakeOver = true };
            var claim = await connection.CallAsync((node, call) => node.Lease.ClaimSiteAsync(request, call), limit.Token);
            Learn(claim.Holder);
            if (claim.Holder != app)
            {
                throw new InvalidOperationException("Another function app at this site renewed its claim during the takeover. Repeat makeprimary.");
            }
        }
        catch (Exception error) when (!IsPassive && error is IOException or OperationCanceledException)
        {
            // This host works anyway, so an unreachable claim must not keep the hub from moving to its site.
        }
        finally
        {
            calling.Release();
        }
    }

    private async Task RenewAsync(NodeChannel node, CancellationToken stopping)
    {
        CallOptions Call() => new(connection.NewHeaders(), DateTime.UtcNow + CallTimeout, stopping);
        await calling.WaitAsync(stopping);
        try
        {
            if (decision.MayWork is null)
            {
                // No work stream would open either, so this failure decides nothing.
                await node.Hub.HelloAsync(new(), Call());
            }
            var onlyWatches = IsPassive && sinceFailure?.Elapsed < duration;
            var request = new P.ClaimSiteRequest { Holder = app, Seconds = onlyWatches ? 0 : (uint)duration.TotalSeconds };
            try
            {
                Learn((await node.Lease.ClaimSiteAsync(request, Call())).Holder);
            }
            finally
            {
                if (decision.MayWork is null && !stopping.IsCancellationRequested)
                {
                    Decide(new(MayWork: true, Rival: null));
                }
            }
        }
        finally
        {
            calling.Release();
        }
    }

    private void Learn(string holder)
    {
        if (holder == app && decision.MayWork != true)
        {
            log.Claimed(app, connection.HubName);
            Decide(new(MayWork: true, Rival: null));
        }
        else if (holder != app && holder != "" && holder != decision.Rival)
        {
            log.Passive(
                connection.HubName,
                $"The function app '{holder}' has claimed the work at this site. '{app}' takes over once that app has been stopped for "
                    + $"{duration.TotalSeconds} seconds, or if you call makeprimary on '{app}'. To run both, give each its own hubName.");
            Decide(new(MayWork: false, Rival: holder));
        }
    }

    private void Decide(Decision next)
    {
        var previous = decision;
        decision = next;
        previous.Replaced.SetResult();
    }

    private void Report(NodeChannel node, RpcException failure, bool isFirst)
    {
        sinceFailure = Stopwatch.StartNew();
        if (decision.MayWork != true)
        {
            // There is no work stream to do this.
            connection.ReportFailure(node);
            outages.Report(node, failure);
        }
        else if (isFirst)
        {
            var problem = failure.StatusCode == StatusCode.Unimplemented ? "The server has no claims. Upgrade it." : failure.Explain(connection, node);
            log.ClaimFailed(failure.IsTransient() ? LogLevel.Information : LogLevel.Warning, connection.HubName, problem);
        }
    }

    /// <param name="MayWork">Null until a node has answered.</param>
    /// <param name="Rival">The other app that holds the claim.</param>
    private sealed record Decision(bool? MayWork, string? Rival)
    {
        public TaskCompletionSource Replaced { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
    }
}

using Grpc.Core;
using Microsoft.Extensions.Logging;
using Outlast.DurableFunctions.Transport;

namespace Outlast.DurableFunctions.Dispatch;

/// <summary>Logs changes of the app lease. Nothing depends on it: the server decides which app receives work.</summary>
internal sealed class LeaseWatcher(HubConnection connection, ILogger log)
{
    private P.LeaseState? logged;

    public async Task RunAsync(CancellationToken stopping)
    {
        for (var failures = 0; !stopping.IsCancellationRequested; failures++)
        {
            try
            {
                using var call = connection.CurrentNode.Lease.WatchLease(new(), connection.NewHeaders(), cancellationToken: stopping);
                while (await call.ResponseStream.MoveNext())
                {
                    failures = 0;
                    Report(call.ResponseStream.Current);
                }
            }
            catch (Exception error) when (error is RpcException or ObjectDisposedException)
            {
                // The work item stream fails for the same reason. It logs the problem and chooses another node.
            }
            await Backoff.DelayAsync(failures, stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private void Report(P.LeaseState lease)
    {
        if (lease.Equals(logged))
        {
            return;
        }
        logged = lease;
        if (lease.IsPrimary)
        {
            log.Primary(connection.HubName, lease.Epoch, lease.Cause);
            return;
        }
        var owner = (lease.OwnerApp, lease.OwnerSite) switch
        {
            ("", var site) => $"site '{site}'",
            (var app, "") => $"app '{app}'",
            var (app, site) => $"app '{app}' at site '{site}'",
        };
        log.Standby(connection.HubName, owner, lease.Epoch, lease.Cause);
    }
}

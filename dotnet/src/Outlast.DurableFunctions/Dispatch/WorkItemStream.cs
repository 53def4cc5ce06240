using Grpc.Core;
using Microsoft.Extensions.Logging;
using Outlast.DurableFunctions.Transport;

namespace Outlast.DurableFunctions.Dispatch;

/// <summary>
/// Keeps one work item stream open through any failure until it is detached, and logs each distinct problem once per
/// outage. It uses <c>WorkerStream</c>, because <c>GetWorkItems</c> cannot stop deliveries and keep the running items.
/// </summary>
internal sealed class WorkItemStream(HubConnection connection, ConcurrencyLimits limits, ILogger log)
{
    /// <summary>The server pings an idle stream every 25 seconds. Connection keepalives would stop at a proxy.</summary>
    private static readonly TimeSpan IdleTimeout = TimeSpan.FromMinutes(1);

    private readonly OutageLog outages = new(connection, log);
    private readonly TaskCompletionSource detached = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private volatile IDisposable? openCall;
    private int failures;

    public bool IsDetached => detached.Task.IsCompleted;

    /// <summary>Ends deliveries for good. The open stream keeps its items assigned.</summary>
    public void Detach() => detached.TrySetResult();

    /// <summary>Reconnects, which makes the server redeliver everything that this host holds.</summary>
    public void Reset() => openCall?.Dispose();

    /// <summary>Passes each item to <paramref name="receive"/>, with a token that is cancelled when its stream ends.</summary>
    public async Task RunAsync(Action<P.WorkItem, CancellationToken> receive, Action disconnected, CancellationToken stopping)
    {
        while (!stopping.IsCancellationRequested && !IsDetached)
        {
            var node = connection.CurrentNode;
            using var session = CancellationTokenSource.CreateLinkedTokenSource(stopping);
            try
            {
                await ReadAsync(node, receive, session);
            }
            catch (Exception error)
            {
                if (!stopping.IsCancellationRequested && !IsDetached)
                {
                    Report(node, error.AsRpcFailure());
                }
            }
            session.Cancel();
            disconnected();
            await Backoff.DelayAsync(failures++, stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private async Task ReadAsync(NodeChannel node, Action<P.WorkItem, CancellationToken> receive, CancellationTokenSource session)
    {
        var headers = connection.NewHeaders();
        headers.Add("outlast-max-work-item", "256MiB");
        headers.Add("outlast-keeps-work", "v1");
        // No filters: they are case-sensitive, and function names are not.
        var request = new P.GetWorkItemsRequest
        {
            MaxConcurrentOrchestrationWorkItems = limits.Orchestrations,
            MaxConcurrentActivityWorkItems = limits.Activities,
            MaxConcurrentEntityWorkItems = limits.Entities,
            Capabilities = { P.WorkerCapability.HistoryStreaming },
        };
        session.CancelAfter(IdleTimeout);
        await node.Hub.HelloAsync(new(), headers, cancellationToken: session.Token);
        using var call = node.Worker.Work(headers, cancellationToken: session.Token);
        openCall = call;
        _ = WriteAsync(call.RequestStream, request, session.Token);
        await ((Task)call.ResponseHeadersAsync).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (session.IsCancellationRequested)
        {
            // Not a failure: the standby of a linked hub is silent until it takes over.
            failures = 0;
            return;
        }
        if (RpcErrors.CodeIn(await call.ResponseHeadersAsync) is null)
        {
            failures = 0;
            outages.Clear();
            log.Connected(connection.HubName, node.Endpoint);
        }
        while (await call.ResponseStream.MoveNext())
        {
            session.CancelAfter(IdleTimeout);
            foreach (var item in call.ResponseStream.Current.Items)
            {
                receive(item, session.Token);
            }
        }
    }

    /// <summary>Results travel in calls of their own, so that they survive the stream.</summary>
    private async Task WriteAsync(IClientStreamWriter<P.FromWorker> writer, P.GetWorkItemsRequest opening, CancellationToken session)
    {
        try
        {
            await writer.WriteAsync(new() { Opening = opening });
            await detached.Task.WaitAsync(session);
            await writer.WriteAsync(new() { Ends = true });
        }
        catch (Exception error) when (error is RpcException or InvalidOperationException or OperationCanceledException or IOException)
        {
            // The stream has ended, and its reader reports the cause.
        }
    }

    private void Report(NodeChannel node, RpcException error)
    {
        // After a token expires, the running work stays assigned to the connection to this node.
        if (error.StatusCode != StatusCode.Unauthenticated || failures > 0)
        {
            connection.ReportFailure(node);
        }
        outages.Report(node, error);
    }
}

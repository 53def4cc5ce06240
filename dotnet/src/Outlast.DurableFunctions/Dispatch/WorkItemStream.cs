using Grpc.Core;
using Microsoft.Extensions.Logging;
using Outlast.DurableFunctions.Transport;

namespace Outlast.DurableFunctions.Dispatch;

/// <summary>Keeps one work item stream open through any failure, and logs each distinct problem once per outage.</summary>
internal sealed class WorkItemStream(HubConnection connection, ConcurrencyLimits limits, ILogger log)
{
    /// <summary>The server pings an idle stream every 25 seconds. Connection keepalives would stop at a proxy.</summary>
    private static readonly TimeSpan IdleTimeout = TimeSpan.FromMinutes(1);

    private readonly HashSet<string> reported = [];
    private volatile IDisposable? openCall;
    private int failures;

    /// <summary>Reconnects, which makes the server redeliver everything that this host holds.</summary>
    public void Reset() => openCall?.Dispose();

    /// <summary>Passes each item to <paramref name="receive"/>, with a token that is cancelled when its stream ends.</summary>
    public async Task RunAsync(Action<P.WorkItem, CancellationToken> receive, Action disconnected, CancellationToken stopping)
    {
        while (!stopping.IsCancellationRequested)
        {
            var node = connection.CurrentNode;
            using var session = CancellationTokenSource.CreateLinkedTokenSource(stopping);
            try
            {
                await ReadAsync(node, receive, session);
            }
            catch (Exception error)
            {
                if (!stopping.IsCancellationRequested)
                {
                    Report(node, error as RpcException ?? new(new Status(StatusCode.Unavailable, error.Message, error)));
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
        using var call = node.Hub.GetWorkItems(request, headers, cancellationToken: session.Token);
        openCall = call;
        if (RpcErrors.CodeIn(await call.ResponseHeadersAsync) is null)
        {
            failures = 0;
            reported.Clear();
            log.Connected(connection.HubName, node.Endpoint);
        }
        while (await call.ResponseStream.MoveNext())
        {
            session.CancelAfter(IdleTimeout);
            receive(call.ResponseStream.Current, session.Token);
        }
    }

    private void Report(NodeChannel node, RpcException error)
    {
        // After a token expires, the running work stays assigned to the connection to this node.
        if (error.StatusCode != StatusCode.Unauthenticated || failures > 0)
        {
            connection.ReportFailure(node);
        }
        if (reported.Add(error.Code() ?? node.Endpoint.ToString()))
        {
            log.ConnectionFailed(error.IsTransient() ? LogLevel.Warning : LogLevel.Error, error.Explain(connection, node));
        }
    }
}

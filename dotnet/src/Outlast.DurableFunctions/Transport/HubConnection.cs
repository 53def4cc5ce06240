using Grpc.Core;

namespace Outlast.DurableFunctions.Transport;

/// <summary>Sends a task hub's calls to one of the listed nodes, and moves on to the next when that one fails.</summary>
internal sealed class HubConnection(ConnectionSettings settings, string hubName) : IDisposable
{
    /// <summary>Longer than a site failover, and shorter than the ten minutes for which the server deduplicates.</summary>
    private static readonly TimeSpan CallTimeout = TimeSpan.FromMinutes(1);

    private readonly NodeChannel[] nodes = [.. settings.Endpoints.Select(endpoint => new NodeChannel(endpoint, settings.TrustedCas))];
    private readonly CancellationTokenSource closed = new();
    private volatile int current;

    public ConnectionSettings Settings => settings;

    public string HubName => hubName;

    /// <summary>The key of the next calls, for a caller that makes one at a time. By default each gets a random one.</summary>
    public string? IdempotencyKey { get; set; }

    public NodeChannel CurrentNode => nodes[current];

    public CancellationToken Closed => closed.Token;

    /// <summary>Concurrent reports about one node advance only once.</summary>
    public void ReportFailure(NodeChannel node)
    {
        var index = Array.IndexOf(nodes, node);
        Interlocked.CompareExchange(ref current, (index + 1) % nodes.Length, index);
    }

    public Metadata NewHeaders()
    {
        var headers = new Metadata { { "taskhub", hubName }, { "outlast-history", "native" } };
        if ((settings.TokenFile?.Read() ?? settings.Token) is { } token)
        {
            headers.Add("authorization", $"Bearer {token}");
        }
        if (settings.App is not null)
        {
            headers.Add("outlast-app", settings.App);
        }
        return headers;
    }

    /// <summary>Retries transient failures under one idempotency key. A final error wraps the <see cref="RpcException"/>.</summary>
    public Task<T> CallAsync<T>(Func<NodeChannel, CallOptions, AsyncUnaryCall<T>> send, CancellationToken cancellation = default) =>
        RetryAsync((node, call) => send(node, call).ResponseAsync, DateTime.UtcNow + CallTimeout, cancellation);

    /// <summary>Like <see cref="CallAsync"/>, but without a time limit.</summary>
    public Task<T> LongPollAsync<T>(Func<NodeChannel, CallOptions, AsyncUnaryCall<T>> send, CancellationToken cancellation) =>
        RetryAsync((node, call) => send(node, call).ResponseAsync, deadline: null, cancellation);

    public Task<List<P.HistoryEvent>> ReadHistoryAsync(P.StreamInstanceHistoryRequest request, CancellationToken cancellation)
    {
        return RetryAsync(ReadAsync, DateTime.UtcNow + CallTimeout, cancellation);

        async Task<List<P.HistoryEvent>> ReadAsync(NodeChannel node, CallOptions call)
        {
            using var stream = node.Hub.StreamInstanceHistory(request, call);
            var events = new List<P.HistoryEvent>();
            while (await stream.ResponseStream.MoveNext())
            {
                events.AddRange(stream.ResponseStream.Current.Events);
            }
            return events;
        }
    }

    public void Dispose()
    {
        closed.Cancel();
        Array.ForEach(nodes, node => node.Dispose());
    }

    private async Task<T> RetryAsync<T>(Func<NodeChannel, CallOptions, Task<T>> send, DateTime? deadline, CancellationToken cancellation)
    {
        var headers = NewHeaders();
        headers.Add("idempotency-key", IdempotencyKey ?? Guid.NewGuid().ToString("N"));
        for (var failures = 0; ; failures++)
        {
            var node = CurrentNode;
            try
            {
                return await send(node, new CallOptions(headers, deadline, cancellation));
            }
            catch (RpcException error)
            {
                cancellation.ThrowIfCancellationRequested();
                if (error.IsTransient())
                {
                    ReportFailure(node);
                    await Backoff.DelayAsync(failures, cancellation);
                }
                if (!error.IsTransient() || DateTime.UtcNow >= deadline)
                {
                    throw error.ToException(error.Explain(this, node));
                }
            }
        }
    }
}

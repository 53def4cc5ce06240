using Grpc.Core;
using Microsoft.Extensions.Logging;

namespace Outlast.DurableFunctions.Transport;

/// <summary>Logs each distinct problem of a retry loop once per outage.</summary>
internal sealed class OutageLog(HubConnection connection, ILogger log)
{
    private readonly HashSet<string> reported = [];

    public void Report(NodeChannel node, RpcException error)
    {
        if (reported.Add(error.Code() ?? node.Endpoint.ToString()))
        {
            log.ConnectionFailed(error.IsTransient() ? LogLevel.Warning : LogLevel.Error, error.Explain(connection, node));
        }
    }

    /// <summary>Ends the outage.</summary>
    public void Clear() => reported.Clear();
}

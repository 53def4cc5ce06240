using System.Security.Authentication;
using DurableTask.Core.Exceptions;
using Grpc.Core;

namespace Outlast.DurableFunctions.Transport;

/// <summary>Classifies and explains failed calls.</summary>
internal static class RpcErrors
{
    private const string HubNotFound = "OL-2001";
    private const string WorkerOfAnotherApp = "OL-3012";

    /// <summary>The server's error code, which is absent if the call failed in the network or at a proxy.</summary>
    public static string? CodeIn(Metadata trailers) => trailers.GetValue("outlast-code");

    public static string? Code(this RpcException error) => CodeIn(error.Trailers);

    /// <summary>Treats any other exception as a network failure.</summary>
    public static RpcException AsRpcFailure(this Exception error) =>
        error as RpcException ?? new(new Status(StatusCode.Unavailable, error.Message, error));

    public static bool IsTransient(this RpcException error) =>
        error.StatusCode is StatusCode.Unavailable or StatusCode.DeadlineExceeded or StatusCode.Cancelled
        || error.Status.DebugException is not null;

    /// <summary>Returns the cause and the remedy in one line.</summary>
    public static string Explain(this RpcException error, HubConnection connection, NodeChannel node)
    {
        var (hub, setting, code) = (connection.HubName, $"the app setting '{connection.Settings.Name}'", error.Code());
        var cause = error.Status.DebugException?.GetBaseException();
        var remedy = (error.StatusCode, code) switch
        {
            (StatusCode.Unauthenticated, _) when connection.Settings.TokenFile is not null => $"Keep a current token in the TokenFile of {setting}.",
            (StatusCode.Unauthenticated, _) => $"Set Token in {setting} to a token from `outlast credential create`.",
            (StatusCode.PermissionDenied, _) =>
                $"The Token in {setting} needs the roles worker and client for this hub, and operator for administrative calls such as purge. Also check hubName in host.json.",
            (_, HubNotFound) => $"Correct hubName in host.json, or run `outlast hub create {hub}`.",
            (_, WorkerOfAnotherApp) => $"Use the owning app's Token or App in {setting}.",
            (_, not null) => $"Run `outlast explain {code}`.",
            _ when cause is AuthenticationException =>
                $"In {setting}, Endpoint must be a TLS listener under a name in its certificate, and CaFile must hold that certificate's CA.",
            _ => $"Check that the node is running, and that Endpoint in {setting} has the scheme and port of its gRPC listener.",
        };
        var detail = (cause?.Message ?? (error.Status.Detail is "" ? $"{error.StatusCode}" : error.Status.Detail)).TrimEnd('.');
        return $"A call to task hub '{hub}' at {node.Endpoint} failed: {detail}. {remedy}".ReplaceLineEndings(" ");
    }

    /// <summary>Chooses the exception type from which the extension derives its own HTTP or gRPC status.</summary>
    public static Exception ToException(this RpcException error, string message) => error.StatusCode switch
    {
        StatusCode.AlreadyExists => new OrchestrationAlreadyExistsException(message, error),
        StatusCode.InvalidArgument => new ArgumentException(message, error),
        StatusCode.NotFound when error.Code() != HubNotFound => new ArgumentException(message, error),
        StatusCode.FailedPrecondition => new InvalidOperationException(message, error),
        StatusCode.Unauthenticated or StatusCode.PermissionDenied => new UnauthorizedAccessException(message, error),
        _ => new IOException(message, error),
    };
}

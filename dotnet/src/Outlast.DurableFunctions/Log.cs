using Microsoft.Extensions.Logging;

namespace Outlast.DurableFunctions;

/// <summary>Everything that the provider logs. Alerts can rely on the event ids.</summary>
internal static partial class Log
{
    /// <summary>Below the extension's category, so that an app's existing filters apply.</summary>
    public const string Category = "Host.Triggers.DurableTask.Outlast";

    [LoggerMessage(1, LogLevel.Error, "The Outlast storage provider cannot start. {Problem}")]
    public static partial void InvalidConfiguration(this ILogger log, string problem);

    [LoggerMessage(2, LogLevel.Warning, "Outlast ignores {Option} in host.json; remove or correct it. {Hint}")]
    public static partial void IgnoredOption(this ILogger log, string option, string hint);

    [LoggerMessage(3, LogLevel.Information, "Connected to task hub '{Hub}' at {Endpoint}.")]
    public static partial void Connected(this ILogger log, string hub, Uri endpoint);

    [LoggerMessage(EventId = 4, Message = "{Problem} The app keeps retrying.")]
    public static partial void ConnectionFailed(this ILogger log, LogLevel level, string problem);

    [LoggerMessage(5, LogLevel.Information, "This app is the primary of task hub '{Hub}' (lease epoch {Epoch}, cause: {Cause}).")]
    public static partial void Primary(this ILogger log, string hub, ulong epoch, string cause);

    [LoggerMessage(6, LogLevel.Information, "This app is on standby: task hub '{Hub}' is owned by {Owner} (lease epoch {Epoch}, cause: {Cause}).")]
    public static partial void Standby(this ILogger log, string hub, string owner, ulong epoch, string cause);

    [LoggerMessage(EventId = 7, Message = "Dropped a work item of '{InstanceId}', which is redelivered if it is still due. {Problem}")]
    public static partial void WorkItemDropped(this ILogger log, LogLevel level, string instanceId, string problem);

    [LoggerMessage(8, LogLevel.Information, "This host takes no more work from task hub '{Hub}', and finishes {Count} running work items.")]
    public static partial void Detached(this ILogger log, string hub, int count);

    [LoggerMessage(9, LogLevel.Warning, "This host is passive: it runs no work of task hub '{Hub}'. {Reason}")]
    public static partial void Passive(this ILogger log, string hub, string reason);

    [LoggerMessage(10, LogLevel.Information, "The function app '{App}' has claimed the work of task hub '{Hub}' at its site.")]
    public static partial void Claimed(this ILogger log, string app, string hub);

    [LoggerMessage(EventId = 11, Message = "This host cannot renew its claim on task hub '{Hub}', and keeps taking work. {Problem}")]
    public static partial void ClaimFailed(this ILogger log, LogLevel level, string hub, string problem);
}

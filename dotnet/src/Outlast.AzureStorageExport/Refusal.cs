namespace Outlast.AzureStorageExport;

/// <summary>Ends a command. The message gives the cause and the next step, and quotes no payload or secret.</summary>
internal sealed class Refusal(string message, ExitCode code = ExitCode.Failed) : Exception(message)
{
    public ExitCode Code => code;
}

internal enum ExitCode
{
    Done = 0,
    Failed = 1,
    Usage = 2,

    /// <summary>The file can be imported, but messages remain to be forwarded.</summary>
    Unread = 3,
}

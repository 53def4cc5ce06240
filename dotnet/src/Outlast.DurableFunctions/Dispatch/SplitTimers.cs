namespace Outlast.DurableFunctions.Dispatch;

/// <summary>
/// The Azure Storage provider splits long timers, and an execution that it started must be replayed the same way:
/// JavaScript and Python would take the first part for the whole wait. The extension reads the lengths from the
/// provider, so they are selected for the asynchronous flow that runs the turn.
/// </summary>
internal static class SplitTimers
{
    /// <summary>The data of the generic event that marks such an execution. It is stored in histories.</summary>
    public const string Marker = "outlast.split-timers";

    public static readonly TimeSpan LongestUnsplit = TimeSpan.FromDays(6);
    public static readonly TimeSpan Part = TimeSpan.FromDays(3);

    private static readonly AsyncLocal<bool> Selected = new();

    public static bool IsSelected
    {
        get => Selected.Value;
        set => Selected.Value = value;
    }
}

using System.Text;

namespace Outlast.AzureStorageExport.Conversion;

/// <summary>Follows an execution's events to find what it still waits for, and which locks it holds.</summary>
internal sealed class OpenSteps
{
    /// <summary>The server's order, in which entities must be locked to avoid deadlock.</summary>
    private static readonly Comparer<string> ByUtf8 =
        Comparer<string>.Create((left, right) => Encoding.UTF8.GetBytes(left).AsSpan().SequenceCompareTo(Encoding.UTF8.GetBytes(right)));

    public SortedDictionary<int, P.HistoryEvent> Activities { get; } = [];

    public SortedDictionary<int, P.HistoryEvent> Timers { get; } = [];

    public SortedDictionary<int, P.HistoryEvent> Children { get; } = [];

    /// <summary>The entity of each unanswered call, by request id.</summary>
    public Dictionary<string, string> Calls { get; } = new(StringComparer.OrdinalIgnoreCase);

    public X.OpenSection? Section { get; private set; }

    public DateTime SectionOpenedAt { get; private set; }

    /// <summary>Returns false for a result that nothing waits for, such as a duplicate.</summary>
    public bool Apply(P.HistoryEvent next)
    {
        switch (next)
        {
            case { TaskScheduled: not null }:
                Activities[next.EventId] = next;
                break;
            case { TimerCreated: not null }:
                Timers[next.EventId] = next;
                break;
            case { SubOrchestrationInstanceCreated: not null }:
                Children[next.EventId] = next;
                break;
            case { EntityOperationCalled: { } call }:
                Calls[call.RequestId] = call.TargetInstanceId;
                break;
            case { EntityLockRequested: { } request }:
                Section = new() { Id = request.CriticalSectionId, Entities = { request.LockSet.Distinct().Order(ByUtf8) }, Route = X.LockRoute.FromOrchestration };
                SectionOpenedAt = next.Timestamp.ToDateTime();
                break;
            case { EntityUnlockSent: { } unlock }:
                Section?.Entities.Remove(unlock.TargetInstanceId);
                Section = Section is { Granted: true, Entities.Count: > 0 } ? Section : null;
                break;
            case { EntityLockGranted: { } grant }:
                return Section is { Granted: false } && Section.Id == grant.CriticalSectionId && (Section.Granted = true);
            case { TaskCompleted: not null } or { TaskFailed: not null }:
                return Activities.Remove(next.TaskCompleted?.TaskScheduledId ?? next.TaskFailed!.TaskScheduledId);
            case { TimerFired: { } timer }:
                return Timers.Remove(timer.TimerId);
            case { SubOrchestrationInstanceCompleted: not null } or { SubOrchestrationInstanceFailed: not null }:
                return Children.Remove(next.SubOrchestrationInstanceCompleted?.TaskScheduledId ?? next.SubOrchestrationInstanceFailed!.TaskScheduledId);
            case { EntityOperationCompleted: not null } or { EntityOperationFailed: not null }:
                return Calls.Remove(next.EntityOperationCompleted?.RequestId ?? next.EntityOperationFailed!.RequestId);
        }
        return true;
    }
}

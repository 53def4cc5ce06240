using DurableTask.Core;
using DurableTask.Core.History;

namespace Outlast.DurableFunctions.Conversion;

/// <summary>Converts one execution's events, in order, to those that DurableTask.Core would have recorded.</summary>
internal sealed class HistoryReader
{
    private readonly HashSet<int> fireAndForgetChildren = [];

    /// <summary>Converts finished turns, and adds the event that ends each, which the server does not store.</summary>
    public List<HistoryEvent> ReadPast(IEnumerable<P.HistoryEvent> events)
    {
        var history = new List<HistoryEvent>();
        foreach (var converted in Read(events))
        {
            if (converted is OrchestratorStartedEvent)
            {
                EndTurn();
            }
            converted.IsPlayed = true;
            history.Add(converted);
        }
        EndTurn();
        return history;

        void EndTurn()
        {
            if (history is [.., var last])
            {
                history.Add(new OrchestratorCompletedEvent(-1) { Timestamp = last.Timestamp, IsPlayed = true });
            }
        }
    }

    public IEnumerable<HistoryEvent> Read(IEnumerable<P.HistoryEvent> events)
    {
        foreach (var source in events)
        {
            if (source.SubOrchestrationInstanceCreated?.Tags.ContainsKey(OrchestrationTags.FireAndForget) == true)
            {
                fireAndForgetChildren.Add(source.EventId);
            }
            var endedChild = source.SubOrchestrationInstanceCompleted?.TaskScheduledId ?? source.SubOrchestrationInstanceFailed?.TaskScheduledId;
            if (!(endedChild is { } child && fireAndForgetChildren.Contains(child)) && Convert(source, source.EventId) is { } converted)
            {
                converted.Timestamp = source.Timestamp?.ToDateTime() ?? DateTime.UnixEpoch;
                yield return converted;
            }
        }
    }

    /// <summary>Returns null for the server's display-only events that have no counterpart.</summary>
    private static HistoryEvent? Convert(P.HistoryEvent source, int id) => source switch
    {
        { OrchestratorStarted: not null } => new OrchestratorStartedEvent(id),
        { TaskScheduled: { } task } => new TaskScheduledEvent(id, task.Name, task.Version, task.Input)
        {
            Tags = task.Tags.ToDictionary(),
            ParentTraceContext = task.ParentTraceContext.ToCore(),
        },
        { TaskCompleted: { } task } => new TaskCompletedEvent(id, task.TaskScheduledId, task.Result),
        { TaskFailed: { } task } when Failure.From(task.FailureDetails) is var failure =>
            new TaskFailedEvent(id, task.TaskScheduledId, failure.Reason, failure.Details, failure.Structured),
        { SubOrchestrationInstanceCreated: { } child } => new SubOrchestrationInstanceCreatedEvent(id)
        {
            InstanceId = child.InstanceId,
            Name = child.Name,
            Version = child.Version,
            Input = child.Input,
            Tags = child.Tags.ToDictionary(),
            ClientSpanId = child.ParentTraceContext?.TraceParent.Split('-').ElementAtOrDefault(2),
        },
        { SubOrchestrationInstanceCompleted: { } child } => new SubOrchestrationInstanceCompletedEvent(id, child.TaskScheduledId, child.Result),
        { SubOrchestrationInstanceFailed: { } child } when Failure.From(child.FailureDetails) is var failure =>
            new SubOrchestrationInstanceFailedEvent(id, child.TaskScheduledId, failure.Reason, failure.Details, failure.Structured),
        { TimerCreated: { } timer } => new TimerCreatedEvent(id, timer.FireAt.ToDateTime()),
        { TimerFired: { } timer } => new TimerFiredEvent(id, timer.FireAt.ToDateTime()) { TimerId = timer.TimerId },
        { EventSent: { } sent } => new EventSentEvent(id) { InstanceId = sent.InstanceId, Name = sent.Name, Input = sent.Input },
        { EventRaised: { } raised } => new EventRaisedEvent(id, raised.Input) { Name = raised.Name },
        { ExecutionStarted: { } started } => Convert(started, id),
        { ExecutionCompleted: { } end } when Failure.From(end.FailureDetails) is var failure =>
            new ExecutionCompletedEvent(id, end.Result ?? failure.Reason, (OrchestrationStatus)end.OrchestrationStatus, failure.Structured),
        { ExecutionTerminated: { } terminated } => new ExecutionTerminatedEvent(id, terminated.Input),
        { ExecutionSuspended: { } suspended } => new ExecutionSuspendedEvent(id, suspended.Input),
        { ExecutionResumed: { } resumed } => new ExecutionResumedEvent(id, resumed.Input),
        { ExecutionRewound: { } rewound } => new ExecutionRewoundEvent(id, rewound.Reason),
        { GenericEvent: { } generic } => new GenericEvent(id, generic.Data),
        _ => EntityEvents.ToCore(source),
    };

    private static ExecutionStartedEvent Convert(P.ExecutionStartedEvent started, int id) => new(id, started.Input)
    {
        Name = started.Name,
        Version = started.Version,
        OrchestrationInstance = started.OrchestrationInstance.ToCore(),
        ParentInstance = started.ParentInstance is not { } parent ? null : new()
        {
            Name = parent.Name,
            Version = parent.Version,
            OrchestrationInstance = parent.OrchestrationInstance.ToCore(),
            TaskScheduleId = parent.TaskScheduledId,
        },
        ScheduledStartTime = started.ScheduledStartTimestamp?.ToDateTime(),
        ParentTraceContext = started.ParentTraceContext.ToCore(),
        Tags = started.Tags.ToDictionary(),
    };
}

using DurableTask.Core;
using DurableTask.Core.History;
using Outlast.DurableFunctions.Conversion;

namespace Outlast.DurableFunctions.Dispatch;

/// <summary>
/// Recovers an orchestrator's actions from the dispatcher's output. New history events give their order and ids,
/// but inputs are only in the outgoing messages, which are in the same order.
/// </summary>
internal sealed class ActionBuilder(IList<TaskMessage> toActivities, IList<TaskMessage> toInstances)
{
    private readonly Queue<TaskScheduledEvent> tasks = new(Events<TaskScheduledEvent>(toActivities));
    private readonly Queue<ExecutionStartedEvent> children = new(Events<ExecutionStartedEvent>(toInstances));

    /// <summary>Returns all actions except continue-as-new. Call it once per execution, in order.</summary>
    public List<P.OrchestratorAction> Build(OrchestrationRuntimeState execution)
    {
        List<P.OrchestratorAction> actions = [.. execution.NewEvents.Select(ToAction).OfType<P.OrchestratorAction>()];
        if (execution.ExecutionCompletedEvent is { } end and not ContinueAsNewEvent)
        {
            actions.Add(new() { Id = end.EventId, CompleteOrchestration = Complete(end) });
        }
        return actions;
    }

    private static IEnumerable<T> Events<T>(IList<TaskMessage> messages) => messages.Select(message => message.Event).OfType<T>();

    private static P.ScheduleTaskAction Schedule(TaskScheduledEvent task) => new()
    {
        Name = task.Name,
        Version = task.Version,
        Input = task.Input,
        Tags = { task.Tags.ToProto() },
        ParentTraceContext = task.ParentTraceContext.ToProto(),
    };

    private static P.CreateSubOrchestrationAction Create(ExecutionStartedEvent child) => new()
    {
        InstanceId = child.OrchestrationInstance.InstanceId,
        Name = child.Name,
        Version = child.Version,
        Input = child.Input,
        Tags = { child.Tags.ToProto() },
        ParentTraceContext = child.ParentTraceContext.ToProto(),
    };

    private P.OrchestratorAction? ToAction(HistoryEvent added) => added switch
    {
        TaskScheduledEvent => new() { Id = added.EventId, ScheduleTask = Schedule(tasks.Dequeue()) },
        SubOrchestrationInstanceCreatedEvent => new() { Id = added.EventId, CreateSubOrchestration = Create(children.Dequeue()) },
        TimerCreatedEvent timer => new() { Id = added.EventId, CreateTimer = new() { FireAt = timer.FireAt.ToProto() } },
        EventSentEvent sent when EntityEvents.ToMessage(sent) is { } message => new() { Id = added.EventId, SendEntityMessage = message },
        EventSentEvent sent => new()
        {
            Id = added.EventId,
            SendEvent = new() { Instance = new() { InstanceId = sent.InstanceId }, Name = sent.Name, Data = sent.Input },
        },
        _ => null,
    };

    private P.CompleteOrchestrationAction Complete(ExecutionCompletedEvent end)
    {
        if (end.OrchestrationStatus != OrchestrationStatus.Failed)
        {
            return new() { OrchestrationStatus = end.OrchestrationStatus.ToProto(), Result = end.Result };
        }
        // The server notifies the parent itself, but only this message has the serialized exception.
        var details = Events<SubOrchestrationInstanceFailedEvent>(toInstances).FirstOrDefault()?.Details;
        return new() { OrchestrationStatus = P.OrchestrationStatus.Failed, FailureDetails = new Failure(end.Result, details, end.FailureDetails).ToProto() };
    }
}

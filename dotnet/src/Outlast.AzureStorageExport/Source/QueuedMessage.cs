using DurableTask.AzureStorage;
using DurableTask.Core;
using DurableTask.Core.History;
using Outlast.DurableFunctions.Conversion;

namespace Outlast.AzureStorageExport.Source;

/// <summary>A message of a control queue or of the work item queue.</summary>
internal sealed record QueuedMessage(string Id, DateTime InsertedAt, MessageData Data)
{
    public HistoryEvent Event => Data.TaskMessage.Event;

    public OrchestrationInstance Target => Data.TaskMessage.OrchestrationInstance;

    /// <summary>When the message became deliverable, by its sender's clock.</summary>
    public DateTime DueAt => Event is TimerFiredEvent timer ? timer.FireAt : Event.Timestamp;

    /// <summary>Identifies a message that can be rebuilt from the tables while it is invisible. Null for other kinds.</summary>
    public string? Key => Event switch
    {
        TimerFiredEvent timer => TimerKey(Target, timer.TimerId),
        ExecutionStartedEvent start => StartKey(start.OrchestrationInstance),
        EventRaisedEvent raised when EntityEvents.IsEntity(Target.InstanceId) && EntityEvents.IsRequest(raised.Name) =>
            SignalKey(Target.InstanceId, StoredJson.Read<EntityRequest>(raised.Input).Id),
        _ => null,
    };

    public static string TimerKey(OrchestrationInstance instance, int timer) => $"timer {instance.ExecutionId} {timer} {instance.InstanceId}";

    public static string StartKey(OrchestrationInstance instance) => $"start {instance.ExecutionId} {instance.InstanceId}";

    public static string SignalKey(string entity, string request) => $"signal {request} {entity}";

    /// <summary>An event from a client names no execution, and goes to the current one.</summary>
    public bool IsFor(OrchestrationInstance instance) => string.IsNullOrEmpty(Target.ExecutionId) || Target.ExecutionId == instance.ExecutionId;
}

using DurableTask.Core;
using DurableTask.Core.History;
using Outlast.DurableFunctions.Conversion;

namespace Outlast.DurableFunctions.Dispatch;

/// <summary>
/// Presents an entity batch as a new instance with the state as its input and one event per operation. The server
/// handles locks and due times, so the instance sees neither.
/// </summary>
internal sealed class EntityBatch : InstanceWorkItem
{
    /// <summary>Signals are presented as calls from this instance, because only a reply shows that an operation ran.</summary>
    private const string SignalSender = "signal";

    public EntityBatch(P.EntityRequest request, string completionToken)
        : base(request.InstanceId, completionToken)
    {
        var instance = new OrchestrationInstance { InstanceId = InstanceId, ExecutionId = request.ExecutionId };
        HistoryEvent[] events =
        [
            new ExecutionStartedEvent(-1, SchedulerState.Wrap(request.EntityState)) { Name = InstanceId, Version = "", OrchestrationInstance = instance },
            .. request.OperationRequests.Select(ToCall),
        ];
        OrchestrationRuntimeState = new();
        NewMessages = [.. events.Select(message => new TaskMessage { OrchestrationInstance = instance, Event = message })];
    }

    /// <summary>
    /// Reports the operations that were answered, which are a prefix of the batch. The server redelivers the rest,
    /// so the scheduler's own queue and its <c>continue</c> message are dropped.
    /// </summary>
    public P.EntityBatchResult ToResponse(OrchestrationRuntimeState next, IEnumerable<TaskMessage> messages, bool isClassic)
    {
        if (next.ExecutionCompletedEvent is not null)
        {
            throw new InvalidOperationException($"The scheduler of entity '{InstanceId}' ended without saving its state: {next.Output}");
        }
        var response = new P.EntityBatchResult
        {
            CompletionToken = CompletionToken,
            EntityState = SchedulerState.Unwrap(next.ExecutionStartedEvent?.Input, isClassic),
        };
        foreach (var message in messages)
        {
            switch (message.Event)
            {
                case EventRaisedEvent reply when Guid.TryParse(reply.Name, out _):
                    response.Results.Add(Json.Read<EntityResponse>(reply.Input)!.ToProto());
                    break;
                case EventRaisedEvent signal when EntityEvents.IsRequest(signal.Name):
                    response.Actions.Add(ToAction(message.OrchestrationInstance.InstanceId, Json.Read<EntityRequest>(signal.Input)!));
                    break;
                case ExecutionStartedEvent start:
                    response.Actions.Add(ToAction(start));
                    break;
            }
        }
        return response;
    }

    private static EventRaisedEvent ToCall(P.HistoryEvent source)
    {
        var (id, operation, input, caller) = source switch
        {
            { EntityOperationCalled: { } call } => (call.RequestId, call.Operation, call.Input, call.ParentInstanceId),
            { EntityOperationSignaled: { } signal } => (signal.RequestId, signal.Operation, signal.Input, SignalSender),
            _ => throw new NotSupportedException($"An entity batch contains a {source.EventTypeCase} event. Upgrade Outlast.DurableFunctions."),
        };
        // The scheduler accepts only GUIDs. Any will do, because the server matches results by position.
        var guid = Guid.TryParse(id, out var parsed) ? parsed : Guid.NewGuid();
        var request = new EntityRequest { Id = guid.ToString(), Operation = operation, Input = input, Caller = caller };
        return new(-1, Json.Write(request)) { Name = EntityEvents.RequestName };
    }

    private static P.OperationAction ToAction(string target, EntityRequest signal) => new()
    {
        SendSignal = new()
        {
            InstanceId = target,
            Name = signal.Operation ?? "",
            Input = signal.Input,
            ScheduledTime = signal.Due?.ToProto(),
            ParentTraceContext = signal.Trace.ToProto(),
        },
    };

    private static P.OperationAction ToAction(ExecutionStartedEvent start) => new()
    {
        StartNewOrchestration = new()
        {
            InstanceId = start.OrchestrationInstance.InstanceId,
            Name = start.Name,
            Version = start.Version,
            Input = start.Input,
            ScheduledTime = start.ScheduledStartTime?.ToProto(),
            ParentTraceContext = start.ParentTraceContext.ToProto(),
        },
    };
}

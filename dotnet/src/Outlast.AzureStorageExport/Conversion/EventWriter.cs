using DurableTask.Core;
using DurableTask.Core.History;
using Outlast.AzureStorageExport.Source;
using Outlast.DurableFunctions.Conversion;

namespace Outlast.AzureStorageExport.Conversion;

/// <summary>Converts one execution's events, in order, to those from which <see cref="HistoryReader"/> restores them.</summary>
internal sealed class EventWriter(OrchestrationInstance execution)
{
    /// <summary>A reply is an event that is named after its request. The value tells a lock request from a call.</summary>
    private readonly Dictionary<string, bool> isLockByRequest = new(StringComparer.OrdinalIgnoreCase);

    public static P.HistoryEvent ToOperation(StoredRequest request, DateTime at)
    {
        var (operation, due) = (request.Operation ?? "", request.Due?.ToProto());
        return request.IsSignal
            ? new()
            {
                EventId = -1,
                Timestamp = at.ToProto(),
                EntityOperationSignaled = new() { RequestId = request.Id, Operation = operation, Input = request.Input, ScheduledTime = due },
            }
            : new()
            {
                EventId = -1,
                Timestamp = at.ToProto(),
                EntityOperationCalled = new()
                {
                    RequestId = request.Id,
                    Operation = operation,
                    Input = request.Input,
                    ParentInstanceId = request.Caller,
                    ParentExecutionId = request.CallerExecution,
                },
            };
    }

    /// <summary>Returns null for events that Outlast does not store.</summary>
    public P.HistoryEvent? Convert(HistoryEvent source)
    {
        var converted = ConvertKind(source);
        converted?.EventId = source.EventId;
        converted?.Timestamp = source.Timestamp.ToProto();
        return converted;
    }

    private static P.OrchestrationInstance ToProto(OrchestrationInstance instance) => new() { InstanceId = instance.InstanceId, ExecutionId = instance.ExecutionId };

    private static P.ExecutionStartedEvent ToProto(ExecutionStartedEvent start) => new()
    {
        Name = start.Name ?? "",
        Version = start.Version,
        Input = start.Input,
        OrchestrationInstance = ToProto(start.OrchestrationInstance),
        ParentInstance = start.ParentInstance is not { } parent ? null : new()
        {
            Name = parent.Name,
            Version = parent.Version,
            OrchestrationInstance = ToProto(parent.OrchestrationInstance),
            TaskScheduledId = parent.TaskScheduleId,
        },
        ScheduledStartTimestamp = start.ScheduledStartTime?.ToProto(),
        ParentTraceContext = start.ParentTraceContext.ToProto(),
        Tags = { start.Tags.ToProto() },
    };

    private static P.ExecutionCompletedEvent ToProto(ExecutionCompletedEvent end) => end.OrchestrationStatus switch
    {
        OrchestrationStatus.Completed => new() { OrchestrationStatus = P.OrchestrationStatus.Completed, Result = end.Result },
        OrchestrationStatus.Failed =>
            new() { OrchestrationStatus = P.OrchestrationStatus.Failed, FailureDetails = new Failure(end.Result, null, end.FailureDetails).ToProto() },
        _ => new() { OrchestrationStatus = P.OrchestrationStatus.Terminated, Result = end.Result },
    };

    private P.HistoryEvent? ConvertKind(HistoryEvent source) => source switch
    {
        OrchestratorStartedEvent => new() { OrchestratorStarted = new() },
        ExecutionStartedEvent start => new() { ExecutionStarted = ToProto(start) },
        ExecutionCompletedEvent end => new() { ExecutionCompleted = ToProto(end) },
        ExecutionTerminatedEvent terminated => new() { ExecutionTerminated = new() { Input = terminated.Input } },
        ExecutionSuspendedEvent suspended => new() { ExecutionSuspended = new() { Input = suspended.Reason } },
        ExecutionResumedEvent resumed => new() { ExecutionResumed = new() { Input = resumed.Reason } },
        TaskScheduledEvent task => new()
        {
            TaskScheduled = new()
            {
                Name = task.Name ?? "",
                Version = task.Version,
                Input = task.Input,
                Tags = { task.Tags.ToProto() },
                ParentTraceContext = task.ParentTraceContext.ToProto(),
            },
        },
        TaskCompletedEvent task => new() { TaskCompleted = new() { TaskScheduledId = task.TaskScheduledId, Result = task.Result } },
        TaskFailedEvent task => new()
        {
            TaskFailed = new() { TaskScheduledId = task.TaskScheduledId, FailureDetails = new Failure(task.Reason, task.Details, task.FailureDetails).ToProto() },
        },
        SubOrchestrationInstanceCreatedEvent child => new()
        {
            SubOrchestrationInstanceCreated = new()
            {
                InstanceId = child.InstanceId ?? "",
                Name = child.Name ?? "",
                Version = child.Version,
                Input = child.Input,
                Tags = { child.Tags.ToProto() },
            },
        },
        SubOrchestrationInstanceCompletedEvent child =>
            new() { SubOrchestrationInstanceCompleted = new() { TaskScheduledId = child.TaskScheduledId, Result = child.Result } },
        SubOrchestrationInstanceFailedEvent child => new()
        {
            SubOrchestrationInstanceFailed = new()
            {
                TaskScheduledId = child.TaskScheduledId,
                FailureDetails = new Failure(child.Reason, child.Details, child.FailureDetails).ToProto(),
            },
        },
        TimerCreatedEvent timer => new() { TimerCreated = new() { FireAt = timer.FireAt.ToProto() } },
        TimerFiredEvent timer => new() { TimerFired = new() { TimerId = timer.TimerId, FireAt = timer.FireAt.ToProto() } },
        EventSentEvent sent => Convert(sent),
        EventRaisedEvent raised => Convert(raised),
        GenericEvent generic => new() { GenericEvent = new() { Data = generic.Data } },
        _ => null,
    };

    private P.HistoryEvent Convert(EventSentEvent sent)
    {
        switch (EntityEvents.ToMessage(sent))
        {
            case { EntityOperationSignaled: { } signal }:
                return new() { EntityOperationSignaled = signal };
            case { EntityOperationCalled: { } call }:
                isLockByRequest[call.RequestId] = false;
                (call.ParentInstanceId, call.ParentExecutionId) = (execution.InstanceId, execution.ExecutionId);
                return new() { EntityOperationCalled = call };
            case { EntityLockRequested: { } request }:
                isLockByRequest[request.CriticalSectionId] = true;
                return new() { EntityLockRequested = request };
            case { EntityUnlockSent: { } unlock }:
                return new() { EntityUnlockSent = unlock };
            default:
                return new() { EventSent = new() { InstanceId = sent.InstanceId ?? "", Name = sent.Name ?? "", Input = sent.Input } };
        }
    }

    private P.HistoryEvent Convert(EventRaisedEvent raised)
    {
        var name = raised.Name ?? "";
        if (!isLockByRequest.TryGetValue(name, out var isLock))
        {
            return new() { EventRaised = new() { Name = name, Input = raised.Input } };
        }
        if (isLock)
        {
            return new() { EntityLockGranted = new() { CriticalSectionId = name } };
        }
        var reply = StoredJson.Read<EntityResponse>(raised.Input).ToProto();
        return reply.Failure is { } failed
            ? new() { EntityOperationFailed = new() { RequestId = name, FailureDetails = failed.FailureDetails } }
            : new() { EntityOperationCompleted = new() { RequestId = name, Output = reply.Success.Result } };
    }
}

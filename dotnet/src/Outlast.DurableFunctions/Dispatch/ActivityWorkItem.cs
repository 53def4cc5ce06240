using DurableTask.Core;
using DurableTask.Core.History;
using Outlast.DurableFunctions.Conversion;

namespace Outlast.DurableFunctions.Dispatch;

/// <summary>One delivery of an activity.</summary>
internal sealed class ActivityWorkItem : TaskActivityWorkItem
{
    public ActivityWorkItem(P.ActivityRequest request, string completionToken)
    {
        CompletionToken = completionToken;
        LockedUntilUtc = DateTime.MaxValue;
        TaskMessage = new()
        {
            OrchestrationInstance = request.OrchestrationInstance.ToCore(),
            Event = new TaskScheduledEvent(request.TaskId, request.Name, request.Version, request.Input)
            {
                Tags = request.Tags.ToDictionary(),
                ParentTraceContext = request.ParentTraceContext.ToCore(),
            },
        };
        Id = $"{InstanceId}#{request.TaskId}";
    }

    public string CompletionToken { get; }

    public string InstanceId => TaskMessage.OrchestrationInstance.InstanceId;

    public P.ActivityResponse ToResponse(HistoryEvent outcome) => new()
    {
        InstanceId = InstanceId,
        TaskId = TaskMessage.Event.EventId,
        CompletionToken = CompletionToken,
        Result = (outcome as TaskCompletedEvent)?.Result,
        FailureDetails = outcome is TaskFailedEvent failed ? new Failure(failed.Reason, failed.Details, failed.FailureDetails).ToProto() : null,
    };
}

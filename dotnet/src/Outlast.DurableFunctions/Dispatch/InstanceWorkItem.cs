using DurableTask.Core;

namespace Outlast.DurableFunctions.Dispatch;

/// <summary>An orchestration turn or entity batch. It stays assigned while its stream is open, so it needs no renewal.</summary>
internal abstract class InstanceWorkItem : TaskOrchestrationWorkItem
{
    protected InstanceWorkItem(string instanceId, string completionToken)
    {
        InstanceId = instanceId;
        CompletionToken = completionToken;
        LockedUntilUtc = DateTime.MaxValue;
    }

    public string CompletionToken { get; }

    /// <summary>The dispatcher declined to run the latest execution, for example because of its version.</summary>
    public bool IsDeclined { get; set; }

    /// <summary>A result was sent. Otherwise the item is abandoned when the dispatcher releases it.</summary>
    public bool IsAnswered { get; set; }
}

using DurableTask.Core;
using DurableTask.Core.History;

namespace Outlast.AzureStorageExport.Source;

/// <summary>The hub's visible messages by instance, from before any history was read.</summary>
internal sealed class Snapshot(DateTime at, QueueContents control, QueueContents workItems)
{
    /// <summary>When each instance last sent a message from a turn. An activity's result names its instance as the sender, too.</summary>
    private readonly Dictionary<string, DateTime> lastSent = control.Visible.Concat(workItems.Visible)
        .Where(message => !string.IsNullOrEmpty(message.Data.Sender?.InstanceId) && message.Event is not (TaskCompletedEvent or TaskFailedEvent))
        .GroupBy(message => message.Data.Sender.InstanceId)
        .ToDictionary(sent => sent.Key, sent => sent.Max(message => message.Event.Timestamp));

    /// <summary>A message that is due later was invisible, unless it is listed here.</summary>
    public DateTime At => at;

    public ILookup<string, QueuedMessage> Incoming { get; } = control.Visible.ToLookup(message => message.Target.InstanceId);

    public ILookup<string, QueuedMessage> Activities { get; } = workItems.Visible.ToLookup(message => message.Target.InstanceId);

    /// <summary>
    /// A host sends a turn's messages, writes its history in batches, and then deletes its input. If it died in
    /// between, only the provider can tell the repeated turn's messages from new ones.
    /// </summary>
    public void CheckTurnIsComplete(string id, List<HistoryEvent> history)
    {
        if (Incoming.Contains(id)
            && (history is [.., not OrchestratorCompletedEvent]
                || lastSent.GetValueOrDefault(id) > (history.LastOrDefault()?.Timestamp ?? Incoming[id].Min(message => message.Event.Timestamp))))
        {
            throw Unsettled(id, "its host stopped in the middle of a turn");
        }
    }

    public static Refusal Unsettled(string id, string why) => new(
        $"cannot export {Terminal.Quote(id)}: {why}\n  Start the app, let it run for a minute, and stop it gracefully. Then export again.");

    public IEnumerable<QueuedMessage> IncomingOf(OrchestrationInstance execution) =>
        Incoming[execution.InstanceId].Where(message => message.IsFor(execution));
}

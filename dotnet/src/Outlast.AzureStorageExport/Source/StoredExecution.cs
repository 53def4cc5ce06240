using DurableTask.Core;
using DurableTask.Core.History;
using Outlast.DurableFunctions.Conversion;

namespace Outlast.AzureStorageExport.Source;

/// <summary>An instance's latest execution. Its history is empty if it has not had a turn.</summary>
internal sealed record StoredExecution(ExecutionStartedEvent Start, List<HistoryEvent> History, InstanceRow? Row)
{
    public OrchestrationInstance Instance => Start.OrchestrationInstance;

    public ExecutionCompletedEvent? End => History.OfType<ExecutionCompletedEvent>().LastOrDefault();

    /// <summary>A classic entity starts an orchestration as its child, but never awaits it.</summary>
    public static ParentInstance? ParentOf(ExecutionStartedEvent start) =>
        EntityEvents.IsEntity(start.ParentInstance?.OrchestrationInstance.InstanceId) ? null : start.ParentInstance;

    /// <summary>Chooses among the history, a start message and the row, any of which can be stale. Null if none describes an execution.</summary>
    public static async Task<StoredExecution?> ReadAsync(StorageHub hub, Snapshot snapshot, string id, InstanceRow? row)
    {
        var history = await hub.ReadHistoryAsync(id);
        snapshot.CheckTurnIsComplete(id, history);
        var recorded = history.OfType<ExecutionStartedEvent>().FirstOrDefault() is { } start ? new StoredExecution(start, history, row) : null;
        bool IsNewer(string? execution, DateTime? created) =>
            recorded is null || (execution != recorded.Instance.ExecutionId && created > recorded.Start.Timestamp);

        var starts = snapshot.Incoming[id].Select(message => message.Event).OfType<ExecutionStartedEvent>()
            .Where(queued => IsNewer(queued.OrchestrationInstance.ExecutionId, queued.Timestamp)).ToList();
        // A client writes the row of a new execution. A parent or an entity only sends the message.
        if (row is not null && IsNewer(row.Text("ExecutionId"), row.Time("CreatedTime")))
        {
            var queued = starts.Find(queued => queued.OrchestrationInstance.ExecutionId == row.Text("ExecutionId"));
            switch (row.Text("RuntimeStatus"))
            {
                case nameof(OrchestrationStatus.Pending):
                    return new(queued ?? await RebuildStartAsync(hub, row), [], row);
                case nameof(OrchestrationStatus.Terminated):
                    return await TerminatedBeforeStartAsync(hub, row, queued ?? await RebuildStartAsync(hub, row));
            }
        }
        return recorded is null or { End: not null } && starts is [var next, ..] ? new(next, [], null)
            : recorded is { End: ContinueAsNewEvent } ? null
            : recorded;
    }

    private static async Task<ExecutionStartedEvent> RebuildStartAsync(StorageHub hub, InstanceRow row) =>
        new(-1, await hub.ResolveAsync(row.Text("Input")))
        {
            Name = row.Text("Name"),
            Version = row.Text("Version"),
            OrchestrationInstance = new() { InstanceId = row.Id, ExecutionId = row.Text("ExecutionId") ?? Guid.NewGuid().ToString("N") },
            Timestamp = row.Time("CreatedTime") ?? DateTime.UtcNow,
            ScheduledStartTime = row.Time("ScheduledStartTime"),
            Tags = await hub.ResolveAsync(row.Text("Tags")) is ['{', ..] tags ? StoredJson.Read<Dictionary<string, string>>(tags) : null,
        };

    private static async Task<StoredExecution> TerminatedBeforeStartAsync(StorageHub hub, InstanceRow row, ExecutionStartedEvent start)
    {
        var at = row.Time("CompletedTime") ?? row.Time("LastUpdatedTime") ?? start.Timestamp;
        var end = new ExecutionCompletedEvent(-1, await hub.ResolveAsync(row.Text("Output")), OrchestrationStatus.Terminated) { Timestamp = at };
        return new(start, [new OrchestratorStartedEvent(-1) { Timestamp = at }, start, end], row);
    }
}

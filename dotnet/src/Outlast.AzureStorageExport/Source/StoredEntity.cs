using DurableTask.Core.History;
using Newtonsoft.Json;
using Newtonsoft.Json.Linq;
using Outlast.DurableFunctions.Conversion;

namespace Outlast.AzureStorageExport.Source;

/// <summary>An entity's state, and the operations that it has yet to run, in order. Locks are taken from their holders' histories.</summary>
internal sealed record StoredEntity(string Id, string? State, DateTime? Modified, List<StoredRequest> Operations)
{
    public static async Task<StoredEntity> ReadAsync(StorageHub hub, Snapshot snapshot, string id, InstanceRow? row)
    {
        var history = await hub.ReadHistoryAsync(id);
        snapshot.CheckTurnIsComplete(id, history);
        var start = history.OfType<ExecutionStartedEvent>().FirstOrDefault();
        var scheduler = Json.Read<Scheduler>(start?.Input) ?? new();
        var senders = new Dictionary<string, ReceiveBuffer>(scheduler.Sorter?.ReceivedFromInstance ?? [], StringComparer.OrdinalIgnoreCase);

        var arrived = history.Concat(snapshot.Incoming[id].Select(message => message.Event)).OfType<EventRaisedEvent>()
            .Where(raised => EntityEvents.IsRequest(raised.Name))
            .Select(raised => (Request: StoredJson.Read<StoredRequest>(raised.Input), At: raised.Timestamp))
            .Where(it => !(it.Request.Caller is { } caller && senders.GetValueOrDefault(caller)?.HasDelivered(it.Request) == true));
        var early = senders.Values.SelectMany(sender => sender.Buffered?.Values.AsEnumerable() ?? []).Select(request => (Request: request, At: request.Label));
        var waiting = early.Concat(arrived).OrderBy(it => it.Request.Label == default ? it.At : it.Request.Label).Select(it => it.Request);
        var operations = (scheduler.Queue ?? []).Concat(waiting).Where(request => request.LockSet is null).DistinctBy(request => request.Id);

        // A classic scheduler can keep a deleted state, and then differs from an isolated one only in its status.
        var isDeleted = row?.Text("ExecutionId") == start?.OrchestrationInstance.ExecutionId
            && row?.Text("CustomStatus") is ['{', ..] status
            && (bool?)Json.Read<JObject>(status)!.GetValue("entityExists", StringComparison.OrdinalIgnoreCase) != true;
        return new(id, SchedulerState.Unwrap(start?.Input, isClassic: isDeleted), start?.Timestamp, [.. operations]);
    }

    private sealed record Scheduler(List<StoredRequest>? Queue = null, Sorter? Sorter = null);

    /// <summary>Restores each sender's order, and detects its duplicates.</summary>
    private sealed record Sorter(Dictionary<string, ReceiveBuffer>? ReceivedFromInstance);

    private sealed record ReceiveBuffer(DateTime Last, string? ExecutionId, Dictionary<string, StoredRequest>? Buffered)
    {
        public bool HasDelivered(StoredRequest request) => request.Label != default && request.CallerExecution == ExecutionId && request.Label <= Last;
    }
}

/// <summary>A request with the fields that only Azure Storage needs.</summary>
internal sealed class StoredRequest : EntityRequest
{
    [JsonProperty("parentExecution")]
    public string? CallerExecution { get; init; }

    /// <summary>Increases with each message from one sender to one entity. Signals from clients and delayed signals have none.</summary>
    [JsonProperty("Timestamp")]
    public DateTime Label { get; init; }
}

using System.Collections.Concurrent;
using DurableTask.Core.History;
using Newtonsoft.Json;
using Outlast.AzureStorageExport.Conversion;
using Outlast.AzureStorageExport.Source;
using Outlast.DurableFunctions.Conversion;

namespace Outlast.AzureStorageExport;

/// <summary>
/// Reads the queues, then streams orchestrations and then entities into the file. Entities come last, because their
/// locks and some of their delayed signals are found in the orchestrations' histories.
/// </summary>
internal sealed class Exporter(StorageHub hub, Snapshot snapshot, ExportFile file, CancellationToken cancellation)
{
    /// <summary>The longest that the provider hides a message whose processing has failed. It exceeds the default visibility timeout.</summary>
    public const int DefaultQuietSeconds = 600;

    private const int ConcurrentReads = 16;

    private readonly Dictionary<string, (X.Section Section, DateTime Since)> locks = [];
    private readonly List<(X.LockRequest Request, DateTime At)> lockRequests = [];
    private readonly List<X.TerminateInstance> terminations = [];
    private readonly Dictionary<string, List<StoredRequest>> delayedSignals = [];
    private readonly ConcurrentDictionary<string, Lazy<Task<HashSet<string>>>> requestsByEntity = [];
    private readonly HashSet<string> rebuilt = [];
    private readonly SortedDictionary<string, int> counts = [];
    private readonly List<string> warnings = [];
    private DateTime lastWritten;
    private int read;

    /// <param name="hub">The source.</param>
    /// <param name="path">The file to create.</param>
    /// <param name="quietSeconds">How long after the app's stop a message that it had taken can still be invisible.</param>
    /// <param name="cancellation">Abandons the export.</param>
    public static async Task<ExitCode> RunAsync(StorageHub hub, string path, int quietSeconds, CancellationToken cancellation)
    {
        var lastHeld = await hub.CheckStoppedAsync(cancellation);
        var at = await hub.ReadClockAsync(cancellation);
        using var file = new ExportFile(path, new() { Version = 1, Hub = hub.Name, At = at.ToProto() });
        var workItems = await hub.WorkItems.ReadAsync(cancellation);
        if (workItems.Invisible > 0)
        {
            throw new Refusal(
                $"activities are running, or were when their host stopped: {workItems.Invisible} of their messages cannot be read\n"
                + "  Stop all hosts, and export again after workItemQueueVisibilityTimeout, by default 5 minutes.");
        }
        var control = await hub.Control.ReadAsync(cancellation);
        var exporter = new Exporter(hub, new(at, control, workItems), file, cancellation);
        await exporter.WriteAsync();
        await exporter.CheckUnchangedAsync(control.Visible.Count + control.Invisible, workItems.Visible.Count);

        var unread = Math.Max(0, control.Invisible - exporter.rebuilt.Count);
        // A missing message contradicts the claim that the app was idle.
        var quietAt = (lastHeld > exporter.lastWritten ? lastHeld : exporter.lastWritten)
            .AddSeconds(exporter.warnings.Count > 0 ? Math.Max(quietSeconds, DefaultQuietSeconds) : quietSeconds);
        if (unread > 0 && at < quietAt)
        {
            throw new Refusal(
                $"invisible messages may be results or events that a host had taken when it stopped: {unread} cannot be read\n"
                + $"  Export again after controlQueueVisibilityTimeout, by default 5 minutes. From {quietAt.AddSeconds(1):u} the rest count as delayed.");
        }
        if (unread > 0)
        {
            Ledger.Create(Ledger.PathFor(path), new(hub.Account, hub.Name, at, unread), control.Visible.Select(message => message.Id), exporter.rebuilt);
        }
        file.Complete();
        return exporter.Report(path, unread);
    }

    private static async Task<T> NamingAsync<T>(string id, Func<Task<T>> read)
    {
        try
        {
            return await read();
        }
        catch (Exception error) when (error is JsonException or InvalidDataException || StorageHub.IsNotFound(error))
        {
            throw new Refusal(
                $"cannot export {Terminal.Quote(id)}: its stored data is malformed, or one of its blobs is gone ({error.GetType().Name})\n"
                + "  Restore the blob or purge the instance, and export again.");
        }
    }

    private async Task WriteAsync()
    {
        var addressed = snapshot.Incoming.Concat(snapshot.Activities).Select(messages => messages.Key).ToLookup(EntityEvents.IsEntity);
        // Entity ids start with '@', which precedes 'A'.
        await ForEachAsync("PartitionKey lt '@' or PartitionKey ge 'A'", [.. addressed[false]], ConvertAsync, Write);
        await ForEachAsync(
            "PartitionKey ge '@' and PartitionKey lt 'A'",
            [.. addressed[true], .. locks.Keys, .. delayedSignals.Keys],
            (id, row) => StoredEntity.ReadAsync(hub, snapshot, id, row),
            (_, entity) => Write(entity));
        // Azure Storage locks entities in another order, so a section that has only some of its locks starts again.
        foreach (var (request, _) in lockRequests.OrderBy(it => it.At))
        {
            file.Add(new X.Line { Message = new() { Lock = request } });
        }
        terminations.ForEach(termination => file.Add(new X.Line { Message = new() { Terminate = termination } }));
    }

    /// <summary>Visits the matching rows, and then those of <paramref name="others"/> that have none. Only the reads are concurrent.</summary>
    private async Task ForEachAsync<T>(string filter, HashSet<string> others, Func<string, InstanceRow?, Task<T>> load, Action<string, T> write)
    {
        var loading = new Queue<(string Id, Task<T> Value)>();
        await foreach (var row in hub.ListAsync(filter, cancellation))
        {
            others.Remove(row.Id);
            lastWritten = row.Time("Timestamp") > lastWritten ? row.Time("Timestamp")!.Value : lastWritten;
            await VisitAsync(row.Id, row);
        }
        foreach (var id in others.Order(StringComparer.Ordinal))
        {
            await VisitAsync(id, null);
        }
        await DrainAsync(0);

        Task VisitAsync(string id, InstanceRow? row)
        {
            loading.Enqueue((id, NamingAsync(id, () => load(id, row))));
            return DrainAsync(ConcurrentReads);
        }

        async Task DrainAsync(int remaining)
        {
            while (loading.Count > remaining)
            {
                var (id, value) = loading.Dequeue();
                write(id, await value.WaitAsync(cancellation));
                Terminal.Progress($"read {++read} instances and entities");
            }
        }
    }

    private async Task<ConvertedInstance?> ConvertAsync(string id, InstanceRow? row) =>
        await StoredExecution.ReadAsync(hub, snapshot, id, row) is { } stored ? await new InstanceConverter(hub, snapshot, stored, RequestsAtAsync).ConvertAsync() : null;

    private Task<HashSet<string>> RequestsAtAsync(string entity) => requestsByEntity.GetOrAdd(entity, new Lazy<Task<HashSet<string>>>(async () =>
        (await StoredEntity.ReadAsync(hub, snapshot, entity, null)).Operations.Select(request => request.Id).ToHashSet(StringComparer.OrdinalIgnoreCase))).Value;

    private void Write(string id, ConvertedInstance? converted)
    {
        WriteDetachedActivities(id, converted);
        if (converted is not { Instance: var instance })
        {
            Count("skipped");
            warnings.Add($"skipped {Terminal.Quote(id)}, which has a row or messages, but no history and no start");
            return;
        }
        Count(instance.Status);
        file.Add(instance);
        rebuilt.UnionWith(converted.Rebuilt);
        terminations.AddRange(converted.Termination is { } termination ? [termination] : []);
        foreach (var step in converted.Termination is null ? converted.Stranded : [])
        {
            Count("stranded steps");
            warnings.Add($"{Terminal.Quote(id)} waits for {step}");
        }
        foreach (var (entity, signal) in converted.DelayedSignals)
        {
            delayedSignals.TryAdd(entity, []);
            delayedSignals[entity].Add(signal);
        }
        if (instance.Section is { } open)
        {
            var section = new X.Section { Instance = id, Execution = instance.Execution, Id = open.Id };
            if (open.Granted)
            {
                open.Entities.ToList().ForEach(entity => locks[entity] = (section, converted.SectionOpenedAt));
            }
            else
            {
                lockRequests.Add((new() { Section = section, Entities = { open.Entities }, Route = open.Route }, converted.SectionOpenedAt));
            }
        }
    }

    /// <summary>Azure Storage also runs the activities of executions that have ended.</summary>
    private void WriteDetachedActivities(string id, ConvertedInstance? current)
    {
        foreach (var message in snapshot.Activities[id].DistinctBy(message => (message.Target.ExecutionId, message.Event.EventId)))
        {
            var execution = message.Target.ExecutionId ?? "";
            if (message.Event is TaskScheduledEvent task && !(current?.Instance.Execution == execution && current.SettledTasks.Contains(task.EventId)))
            {
                Count("detached activities");
                file.Add(new X.Line { DetachedActivity = new() { Instance = id, Execution = execution, Activity = InstanceConverter.ToActivity(task) } });
            }
        }
    }

    private void Write(StoredEntity stored)
    {
        var invisible = delayedSignals.GetValueOrDefault(stored.Id, []).ExceptBy(stored.Operations.Select(request => request.Id), request => request.Id).ToList();
        rebuilt.UnionWith(invisible.Select(request => QueuedMessage.SignalKey(stored.Id, request.Id)));
        var entity = new X.Entity { Id = stored.Id, Modified = (stored.Modified ?? snapshot.At).ToProto() };
        stored.State.IfPresent(state => entity.State = state);
        if (locks.TryGetValue(stored.Id, out var held))
        {
            (entity.LockedBy, entity.LockedSince) = (held.Section, held.Since.ToProto());
        }
        foreach (var request in stored.Operations.Concat(invisible))
        {
            var operation = EventWriter.ToOperation(request, snapshot.At);
            if (request.Due?.ToProto() is { } due && due.ToDateTime() > snapshot.At)
            {
                Count("delayed signals");
                file.Add(new X.Line { ScheduledOperation = new() { Due = due, Operation = new() { Entity = stored.Id, Event = operation } } });
            }
            else
            {
                var isHolders = !request.IsSignal && request.Caller == entity.LockedBy?.Instance && request.CallerExecution == entity.LockedBy?.Execution;
                entity.Queue.Add(new X.Queued { Operation = operation, Ahead = isHolders });
            }
        }
        if (entity.HasState || entity.LockedBy is not null || entity.Queue.Count > 0)
        {
            Count("entities");
            file.Add(entity);
        }
    }

    /// <summary>A client needs no lease, so only its messages and rows reveal it.</summary>
    private async Task CheckUnchangedAsync(int controlMessages, int workItems)
    {
        await hub.CheckStoppedAsync(cancellation);
        if (lastWritten > snapshot.At || await hub.Control.CountAsync(cancellation) != controlMessages || await hub.WorkItems.CountAsync(cancellation) != workItems)
        {
            throw new Refusal($"task hub \"{hub.Name}\" changed during the export\n  Stop every app that has a durable client for it, and export again.");
        }
    }

    private void Count(string what) => counts[what] = counts.GetValueOrDefault(what) + 1;

    private ExitCode Report(string path, int unread)
    {
        warnings.ForEach(Terminal.Warn);
        Console.WriteLine($"exported task hub \"{hub.Name}\" to {path}");
        foreach (var (what, count) in counts.Append(new("unread messages", unread)))
        {
            Console.WriteLine($"  {what}: {count}");
        }
        if (unread == 0)
        {
            return ExitCode.Done;
        }
        Console.Error.WriteLine(
            "The file can be imported, but lacks the unread messages. They are invisible until they are due:\n"
            + "delayed entity signals, or timers of executions that are gone. After the thaw, forward them with:\n"
            + $"  outlast-azure forward {Ledger.PathFor(path)}");
        return ExitCode.Unread;
    }
}

using DurableTask.Core;
using DurableTask.Core.History;
using Outlast.AzureStorageExport.Source;
using Outlast.DurableFunctions.Conversion;
using Outlast.DurableFunctions.Dispatch;

namespace Outlast.AzureStorageExport.Conversion;

/// <summary>An orchestration's line, and what else follows from its history and messages.</summary>
internal sealed class ConvertedInstance
{
    public required X.Instance Instance { get; init; }

    public X.TerminateInstance? Termination { get; set; }

    public DateTime SectionOpenedAt { get; set; }

    /// <summary>Signals that it has sent and that are not due.</summary>
    public List<(string Entity, StoredRequest Request)> DelayedSignals { get; } = [];

    /// <summary>The keys of its invisible timers and start.</summary>
    public List<string> Rebuilt { get; } = [];

    /// <summary>Its tasks that must not run as detached activities.</summary>
    public HashSet<int> SettledTasks { get; } = [];

    /// <summary>What it waits for in the source, but would never get there.</summary>
    public List<string> Stranded { get; } = [];
}

/// <summary>Joins one execution's history with its messages.</summary>
internal sealed class InstanceConverter(StorageHub hub, Snapshot snapshot, StoredExecution stored, Func<string, Task<HashSet<string>>> requestsAt)
{
    private readonly EventWriter writer = new(stored.Instance);
    private readonly OpenSteps open = new();
    private readonly List<QueuedMessage> incoming = [.. snapshot.IncomingOf(stored.Instance)];
    private readonly bool isFinished = stored.End is not null;
    private readonly X.Instance instance = new() { Id = stored.Instance.InstanceId, Execution = stored.Instance.ExecutionId ?? "" };

    public async Task<ConvertedInstance> ConvertAsync()
    {
        var converted = new ConvertedInstance { Instance = instance };
        AddHistory();
        await DescribeAsync();
        if (!isFinished)
        {
            AddInbox(converted);
            await AddEntityWaitsAsync(converted);
        }
        AddActivities(converted);
        AddTimers(converted);
        await AddChildrenAsync(converted);
        converted.DelayedSignals.AddRange(stored.History.OfType<EventSentEvent>()
            .Where(sent => EntityEvents.ToMessage(sent)?.EntityOperationSignaled?.ScheduledTime?.ToDateTime() > snapshot.At)
            .Select(sent => (sent.InstanceId, StoredJson.Read<StoredRequest>(sent.Input))));
        return converted;
    }

    public static X.Activity ToActivity(TaskScheduledEvent task)
    {
        var activity = new X.Activity { TaskId = task.EventId, Name = task.Name ?? "", Tags = { task.Tags.ToProto() }, Trace = task.ParentTraceContext.ToProto() };
        task.Version.IfPresent(version => activity.Version = version);
        task.Input.IfPresent(input => activity.Input = input);
        return activity;
    }

    private static X.Parent Link(ParentInstance parent) => Link(parent.OrchestrationInstance, parent.Name, parent.Version, parent.TaskScheduleId);

    private static X.Parent Link(OrchestrationInstance parent, string? name, string? version, int task)
    {
        var link = new X.Parent { Instance = parent.InstanceId, Execution = parent.ExecutionId ?? "", Name = name ?? "", TaskId = task };
        // Azure Storage does not keep an empty version apart from none, and both sides' links must be equal.
        (version is "" ? null : version).IfPresent(present => link.Version = present);
        return link;
    }

    /// <summary>
    /// Suspensions stay visible, unlike Outlast's own: the code saw the events behind one only when it was resumed.
    /// Generic events are what a rewind left of the steps that it removed.
    /// </summary>
    private void AddHistory()
    {
        var events = stored.History.Where(past => past is not (GenericEvent or ExecutionStartedEvent or ExecutionCompletedEvent)).ToList();
        if (events is [])
        {
            return;
        }
        var turns = events.OfType<OrchestratorStartedEvent>().Select(turn => turn.Timestamp).ToHashSet();
        if (events.OfType<TimerCreatedEvent>().Any(timer => turns.Contains(timer.FireAt - SplitTimers.Part)))
        {
            events.Insert(1, new GenericEvent(-1, SplitTimers.Marker) { Timestamp = stored.Start.Timestamp });
        }
        events.Insert(1, stored.Start);
        foreach (var converted in events.Select(writer.Convert).OfType<P.HistoryEvent>().Where(open.Apply))
        {
            instance.History.Add(new X.Event { Event_ = converted });
        }
        instance.LastTurn = events.OfType<OrchestratorStartedEvent>().Last().Timestamp.ToProto();
    }

    private async Task DescribeAsync()
    {
        var start = stored.Start;
        instance.Name = start.Name ?? "";
        instance.Status = stored.History is [] ? "pending" : "running";
        instance.Tags.Add(start.Tags.ToProto());
        instance.Parent = StoredExecution.ParentOf(start) is { } parent ? Link(parent) : null;
        instance.Created = start.Timestamp.ToProto();
        instance.Updated = (stored.History.LastOrDefault() ?? start).Timestamp.ToProto();
        instance.ScheduledStart = start.ScheduledStartTime?.ToProto();
        instance.Trace = start.ParentTraceContext.ToProto();
        start.Version.IfPresent(version => instance.Version = version);
        start.Input.IfPresent(input => instance.Input = input);
        if (await hub.ResolveAsync(stored.Row?.Text("CustomStatus")) is not (null or "" or Values.NoCustomStatus) and var status)
        {
            instance.CustomStatus = status;
        }
        if (stored.End is { } ending && writer.Convert(ending) is { ExecutionCompleted: var end } last)
        {
            instance.History.Add(new X.Event { Event_ = last, Hidden = true });
            (instance.Status, instance.Ended, instance.Failure) = ($"{end.OrchestrationStatus}".ToLowerInvariant(), last.Timestamp, end.FailureDetails);
            end.Result.IfPresent(output => instance.Output = output);
        }
    }

    private void AddInbox(ConvertedInstance converted)
    {
        void Add(HistoryEvent waiting)
        {
            if (writer.Convert(waiting) is { } added && open.Apply(added))
            {
                // The termination is delivered after the inbox, so what follows it must not reach the code.
                var isHidden = converted.Termination is not null;
                instance.Inbox.Add(new X.Event { Event_ = added, Hidden = isHidden, OutlivesExecution = !isHidden && added.EventRaised is not null });
            }
        }

        var suspension = stored.History.LastOrDefault(past => past is ExecutionSuspendedEvent or ExecutionResumedEvent) as ExecutionSuspendedEvent;
        if (stored.History is [])
        {
            Add(stored.Start);
        }
        else if (suspension is not null)
        {
            // The server withholds the inbox until the instance is resumed, and sends no such event itself.
            Add(new ExecutionResumedEvent(-1, null) { Timestamp = stored.History[^1].Timestamp });
        }
        var received = stored.History.OfType<EventRaisedEvent>().Select(raised => (raised.Name, raised.Timestamp)).ToHashSet();
        foreach (var waiting in incoming.Select(message => message.Event))
        {
            switch (waiting)
            {
                case ExecutionStartedEvent:
                case ExecutionTerminatedEvent when converted.Termination is not null:
                case EventRaisedEvent raised when received.Contains((raised.Name, raised.Timestamp)):
                    break;
                case ExecutionSuspendedEvent or ExecutionResumedEvent:
                    suspension = waiting as ExecutionSuspendedEvent;
                    break;
                case ExecutionTerminatedEvent terminated:
                    converted.Termination = new() { Instance = instance.Id };
                    terminated.Input.IfPresent(output => converted.Termination.Output = output);
                    break;
                case ExecutionRewoundEvent:
                    throw Snapshot.Unsettled(instance.Id, "it is being rewound");
                default:
                    Add(waiting);
                    break;
            }
        }
        if (suspension is not null)
        {
            (instance.Status, instance.Reason) = ("suspended", suspension.Reason ?? "");
        }
    }

    private async Task AddEntityWaitsAsync(ConvertedInstance converted)
    {
        (instance.Section, converted.SectionOpenedAt) = (open.Section, open.SectionOpenedAt);
        foreach (var (request, entity) in open.Calls)
        {
            if ((await requestsAt(entity)).Contains(request))
            {
                instance.OpenCalls++;
            }
            else
            {
                converted.Stranded.Add($"a reply from {Terminal.Quote(entity)}, which has no such call");
            }
        }
    }

    /// <summary>An activity's input is only in its message.</summary>
    private void AddActivities(ConvertedInstance converted)
    {
        var queued = snapshot.Activities[instance.Id].Where(message => message.IsFor(stored.Instance)).Select(message => message.Event)
            .OfType<TaskScheduledEvent>().DistinctBy(task => task.EventId).ToDictionary(task => task.EventId);
        converted.SettledTasks.UnionWith(queued.Keys.Where(id => !isFinished || !open.Activities.ContainsKey(id)));
        foreach (var (id, scheduled) in isFinished ? [] : open.Activities)
        {
            if (queued.TryGetValue(id, out var task))
            {
                scheduled.TaskScheduled.Input = task.Input;
                instance.Activities.Add(ToActivity(task));
            }
            else
            {
                // As after a rewind, the next turn schedules it again.
                instance.History.Remove(instance.History.First(past => ReferenceEquals(past.Event_, scheduled)));
                instance.Inbox.Add(new X.Event { Event_ = writer.Convert(new GenericEvent(-1, null) { Timestamp = snapshot.At }) });
                converted.Stranded.Add($"the activity {Terminal.Quote(scheduled.TaskScheduled.Name)}, whose message is gone; it will be scheduled again");
            }
        }
    }

    private void AddTimers(ConvertedInstance converted)
    {
        var visible = incoming.Select(message => message.Key).ToHashSet();
        var keys = open.Timers.Where(timer => timer.Value.TimerCreated.FireAt.ToDateTime() > snapshot.At)
            .Select(timer => QueuedMessage.TimerKey(stored.Instance, timer.Key)).ToList();
        if (stored.History is [] || stored.Start.ScheduledStartTime > snapshot.At)
        {
            keys.Add(QueuedMessage.StartKey(stored.Instance));
        }
        converted.Rebuilt.AddRange(keys.Where(key => !visible.Contains(key)));
        if (!isFinished)
        {
            instance.Timers.Add(open.Timers.Select(timer => new X.Timer { Id = timer.Key, Due = timer.Value.TimerCreated.FireAt }));
        }
    }

    private async Task AddChildrenAsync(ConvertedInstance converted)
    {
        foreach (var recorded in instance.History.Select(past => past.Event_).Where(past => past.SubOrchestrationInstanceCreated is not null))
        {
            var created = recorded.SubOrchestrationInstanceCreated;
            var child = new X.Child { Id = created.InstanceId, Parent = Link(stored.Instance, stored.Start.Name, stored.Start.Version, recorded.EventId) };
            instance.Children.Add(child);
            if (!open.Children.ContainsKey(recorded.EventId))
            {
                continue;
            }
            var found = await StoredExecution.ReadAsync(hub, snapshot, child.Id, await hub.FindAsync(child.Id));
            if (found?.Start.ParentInstance is { } parent && parent.TaskScheduleId == recorded.EventId && parent.OrchestrationInstance.ExecutionId == instance.Execution)
            {
                child.Status = found.End is null ? X.ChildStatus.Open : X.ChildStatus.Ended;
                child.Parent = Link(parent);
                // The parent's history lacks the input, and in older versions the tag of a child that it does not await.
                created.Input = found.Start.Input;
                created.Tags.MergeFrom(found.Start.Tags.ToProto());
            }
            else
            {
                child.Status = X.ChildStatus.Purged;
            }
            if (!isFinished && child.Status != X.ChildStatus.Open && !created.Tags.ContainsKey(OrchestrationTags.FireAndForget))
            {
                converted.Stranded.Add($"the sub-orchestration {Terminal.Quote(child.Id)}, which is not running");
            }
        }
    }
}

internal static class OptionalFields
{
    /// <summary>An optional protobuf string cannot be set to null.</summary>
    public static void IfPresent(this string? value, Action<string> set)
    {
        if (value is not null)
        {
            set(value);
        }
    }
}

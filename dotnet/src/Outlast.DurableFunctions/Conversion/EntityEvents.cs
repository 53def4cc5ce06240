using DurableTask.Core.Entities;
using DurableTask.Core.History;
using Google.Protobuf.WellKnownTypes;

namespace Outlast.DurableFunctions.Conversion;

/// <summary>Converts an orchestration's JSON events for entities to native entity messages, and back for replay.</summary>
internal static class EntityEvents
{
    public const string RequestName = "op";
    private const string ReleaseName = "release";

    public static bool IsEntity(string? instanceId) => instanceId is ['@', ..] && instanceId.IndexOf('@', 1) > 0;

    public static bool IsRequest(string? name) => name?.Split('@')[0] == RequestName;

    /// <summary>Returns null for an ordinary event.</summary>
    public static P.SendEntityMessageAction? ToMessage(EventSentEvent sent)
    {
        if (!IsEntity(sent.InstanceId) || !(IsRequest(sent.Name) || sent.Name == ReleaseName) || Json.Read<EntityRequest>(sent.Input) is not { } request)
        {
            return null;
        }
        if (sent.Name == ReleaseName)
        {
            return new() { EntityUnlockSent = new() { CriticalSectionId = request.Id, ParentInstanceId = request.Caller, TargetInstanceId = sent.InstanceId } };
        }
        if (request.LockSet?.Select(entity => entity.ToString()) is { } entities)
        {
            return new() { EntityLockRequested = new() { CriticalSectionId = request.Id, ParentInstanceId = request.Caller, LockSet = { entities } } };
        }
        var (operation, due) = (request.Operation ?? "", request.Due?.ToProto());
        if (!request.IsSignal)
        {
            return new()
            {
                EntityOperationCalled = new() { RequestId = request.Id, Operation = operation, Input = request.Input, ScheduledTime = due, TargetInstanceId = sent.InstanceId },
            };
        }
        // Replay compares event names, and the isolated worker names a distant signal after an earlier time than
        // the due time. Such a name is stored behind the id, which no reply refers to.
        var id = sent.Name == NameFor(due) ? request.Id : $"{request.Id} {sent.Name}";
        return new()
        {
            EntityOperationSignaled = new() { RequestId = id, Operation = operation, Input = request.Input, ScheduledTime = due, TargetInstanceId = sent.InstanceId },
        };
    }

    /// <summary>Returns null if the event is not an entity message.</summary>
    public static HistoryEvent? ToCore(P.HistoryEvent source)
    {
        return source switch
        {
            { EntityOperationSignaled: { } signal } when signal.RequestId.Split(' ', 2) is var idAndName => Sent(
                signal.TargetInstanceId,
                idAndName.ElementAtOrDefault(1) ?? NameFor(signal.ScheduledTime),
                new() { Id = idAndName[0], Operation = signal.Operation, IsSignal = true, Input = signal.Input, Due = signal.ScheduledTime?.ToDateTime() }),
            { EntityOperationCalled: { } call } => Sent(
                call.TargetInstanceId,
                NameFor(call.ScheduledTime),
                new() { Id = call.RequestId, Operation = call.Operation, Input = call.Input, Caller = call.ParentInstanceId }),
            { EntityLockRequested: { } request } => Sent(
                request.LockSet.FirstOrDefault(""),
                RequestName,
                new() { Id = request.CriticalSectionId, Caller = request.ParentInstanceId, LockSet = [.. request.LockSet.Select(EntityId.FromString)] }),
            { EntityUnlockSent: { } unlock } =>
                Sent(unlock.TargetInstanceId, ReleaseName, new() { Id = unlock.CriticalSectionId, Caller = unlock.ParentInstanceId }),
            { EntityOperationCompleted: { } completed } => Reply(completed.RequestId, new() { Result = completed.Output }),
            { EntityOperationFailed: { } failed } => Reply(failed.RequestId, EntityResponse.From(failed.FailureDetails)),
            { EntityLockGranted: { } granted } => Reply(granted.CriticalSectionId, new() { Result = "Lock Acquisition Completed" }),
            _ => null,
        };

        EventSentEvent Sent(string target, string name, EntityRequest request) =>
            new(source.EventId) { InstanceId = target, Name = name, Input = Json.Write(request) };

        EventRaisedEvent Reply(string requestId, EntityResponse response) => new(source.EventId, Json.Write(response)) { Name = requestId };
    }

    private static string NameFor(Timestamp? due) => due is null ? RequestName : $"{RequestName}@{due.ToDateTime():o}";
}

using System.Diagnostics;
using System.Runtime.CompilerServices;
using DurableTask.Core;
using DurableTask.Core.History;
using DurableTask.Core.Query;
using Google.Protobuf.WellKnownTypes;
using Outlast.DurableFunctions.Conversion;
using Outlast.DurableFunctions.Transport;

namespace Outlast.DurableFunctions.Client;

/// <summary>The durable client's operations. They address an instance's latest execution, the only one that is stored.</summary>
internal sealed class OrchestrationClient(HubConnection connection)
    : IOrchestrationServiceClient, IOrchestrationServiceQueryClient, IOrchestrationServicePurgeClient
{
    /// <summary>A long purge is split into calls that stay well within the call timeout.</summary>
    private static readonly TimeSpan PurgeSlice = TimeSpan.FromSeconds(10);

    public Task CreateTaskOrchestrationAsync(TaskMessage creationMessage) => StartAsync(creationMessage, null, default);

    public Task CreateTaskOrchestrationAsync(TaskMessage creationMessage, OrchestrationStatus[]? dedupeStatuses) =>
        StartAsync(creationMessage, dedupeStatuses, default);

    public Task StartAsync(TaskMessage message, OrchestrationStatus[]? dedupeStatuses, CancellationToken cancellation)
    {
        var start = (ExecutionStartedEvent)message.Event;
        var replaceable = System.Enum.GetValues<OrchestrationStatus>().Except([OrchestrationStatus.ContinuedAsNew, .. dedupeStatuses ?? []]);
        var request = new P.CreateInstanceRequest
        {
            InstanceId = message.OrchestrationInstance.InstanceId,
            ExecutionId = message.OrchestrationInstance.ExecutionId,
            Name = start.Name,
            Version = start.Version,
            Input = start.Input,
            ScheduledStartTimestamp = start.ScheduledStartTime?.ToProto(),
            Tags = { start.Tags.ToProto() },
            ParentTraceContext = start.ParentTraceContext.ToProto(),
            OrchestrationIdReusePolicy = new() { ReplaceableStatus = { replaceable.Select(Values.ToProto) } },
        };
        return connection.CallAsync((node, call) => node.Hub.StartInstanceAsync(request, call), cancellation);
    }

    public Task SendTaskOrchestrationMessageAsync(TaskMessage message)
    {
        var id = message.OrchestrationInstance.InstanceId;
        return message.Event switch
        {
            EventRaisedEvent raised when EntityEvents.IsEntity(id) && EntityEvents.IsRequest(raised.Name) =>
                SignalAsync(id, Json.Read<EntityRequest>(raised.Input)!),
            EventRaisedEvent raised =>
                connection.CallAsync((node, call) => node.Hub.RaiseEventAsync(new() { InstanceId = id, Name = raised.Name, Input = raised.Input }, call)),
            ExecutionSuspendedEvent suspend =>
                connection.CallAsync((node, call) => node.Hub.SuspendInstanceAsync(new() { InstanceId = id, Reason = suspend.Reason }, call)),
            ExecutionResumedEvent resume =>
                connection.CallAsync((node, call) => node.Hub.ResumeInstanceAsync(new() { InstanceId = id, Reason = resume.Reason }, call)),
            ExecutionTerminatedEvent terminate => ForceTerminateTaskOrchestrationAsync(id, terminate.Input),
            var other => throw new NotSupportedException($"Outlast does not accept {other.EventType} events from clients."),
        };
    }

    public async Task SendTaskOrchestrationMessageBatchAsync(params TaskMessage[] messages)
    {
        foreach (var message in messages)
        {
            await SendTaskOrchestrationMessageAsync(message);
        }
    }

    public Task ForceTerminateTaskOrchestrationAsync(string instanceId, string? reason) =>
        connection.CallAsync((node, call) => node.Hub.TerminateInstanceAsync(new() { InstanceId = instanceId, Output = reason }, call));

    /// <summary>Returns null after the timeout, to which the extension responds with HTTP 202.</summary>
    public async Task<OrchestrationState?> WaitForOrchestrationAsync(
        string instanceId, string? executionId, TimeSpan timeout, CancellationToken cancellationToken)
    {
        using var waiting = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        if (timeout.TotalMilliseconds is >= 0 and <= int.MaxValue)
        {
            waiting.CancelAfter(timeout);
        }
        var request = new P.GetInstanceRequest { InstanceId = instanceId, GetInputsAndOutputs = true };
        try
        {
            var ended = await connection.LongPollAsync((node, call) => node.Hub.WaitForInstanceCompletionAsync(request, call), waiting.Token);
            return ended.OrchestrationState.ToCore();
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            return null;
        }
    }

    public async Task<IList<OrchestrationState>> GetOrchestrationStateAsync(string instanceId, bool allExecutions) =>
        await GetOrchestrationStateAsync(instanceId, executionId: null) is { } state ? [state] : [];

    public async Task<OrchestrationState?> GetOrchestrationStateAsync(string instanceId, string? executionId)
    {
        if (EntityEvents.IsEntity(instanceId))
        {
            return null;
        }
        var found = await connection.CallAsync((node, call) => node.Hub.GetInstanceAsync(new() { InstanceId = instanceId, GetInputsAndOutputs = true }, call));
        return found.OrchestrationState?.ToCore();
    }

    public async Task<string> GetOrchestrationHistoryAsync(string instanceId, string? executionId) =>
        Json.Write(await GetHistoryAsync(instanceId, default));

    public async IAsyncEnumerable<HistoryEvent> ReadHistoryAsync(string instanceId, [EnumeratorCancellation] CancellationToken cancellation)
    {
        foreach (var recorded in await GetHistoryAsync(instanceId, cancellation))
        {
            yield return recorded;
        }
    }

    public async Task<OrchestrationQueryResult> GetOrchestrationWithQueryAsync(OrchestrationQuery query, CancellationToken cancellationToken)
    {
        var filter = new P.InstanceQuery
        {
            RuntimeStatus = { query.RuntimeStatus?.Select(Values.ToProto) ?? [] },
            CreatedTimeFrom = Values.ToBound(query.CreatedTimeFrom),
            CreatedTimeTo = Values.ToBound(query.CreatedTimeTo),
            TaskHubNames = { query.TaskHubNames ?? [] },
            InstanceIdPrefix = query.InstanceIdPrefix,
            FetchInputsAndOutputs = query.FetchInputsAndOutputs,
            MaxInstanceCount = query.PageSize,
            ContinuationToken = query.ContinuationToken,
        };
        var page = await connection.CallAsync((node, call) => node.Hub.QueryInstancesAsync(new() { Query = filter }, call), cancellationToken);
        return new([.. page.OrchestrationState.Select(Values.ToCore)], page.ContinuationToken);
    }

    public async Task<PurgeResult> PurgeInstanceStateAsync(string instanceId)
    {
        var purged = await connection.CallAsync((node, call) => node.Hub.PurgeInstancesAsync(new() { InstanceId = instanceId }, call));
        return new(purged.DeletedInstanceCount, purged.IsComplete);
    }

    public async Task<PurgeResult> PurgeInstanceStateAsync(PurgeInstanceFilter purgeInstanceFilter)
    {
        var timeout = purgeInstanceFilter.Timeout ?? TimeSpan.MaxValue;
        var filter = new P.PurgeInstanceFilter
        {
            CreatedTimeFrom = purgeInstanceFilter.CreatedTimeFrom.ToProto(),
            CreatedTimeTo = purgeInstanceFilter.CreatedTimeTo?.ToProto(),
            RuntimeStatus = { purgeInstanceFilter.RuntimeStatus?.Select(Values.ToProto) ?? [] },
            Timeout = (timeout < PurgeSlice ? timeout : PurgeSlice).ToDuration(),
        };
        var (clock, count) = (Stopwatch.StartNew(), 0);
        while (true)
        {
            var purged = await connection.CallAsync((node, call) => node.Hub.PurgeInstancesAsync(new() { PurgeInstanceFilter = filter }, call));
            count += purged.DeletedInstanceCount;
            if (purged.IsComplete != false || clock.Elapsed >= timeout)
            {
                return new(count, purged.IsComplete);
            }
        }
    }

    public Task PurgeOrchestrationHistoryAsync(DateTime thresholdDateTimeUtc, OrchestrationStateTimeRangeFilterType timeRangeFilterType) =>
        timeRangeFilterType == OrchestrationStateTimeRangeFilterType.OrchestrationCreatedTimeFilter
            ? PurgeInstanceStateAsync(new PurgeInstanceFilter(DateTime.MinValue, thresholdDateTimeUtc, null))
            : throw new NotSupportedException("Outlast purges by creation time. To purge by completion time, set hubs.retention.");

    private async Task<List<HistoryEvent>> GetHistoryAsync(string instanceId, CancellationToken cancellation) =>
        new HistoryReader().ReadPast(await connection.ReadHistoryAsync(new() { InstanceId = instanceId }, cancellation));

    private Task SignalAsync(string entity, EntityRequest signal)
    {
        var request = new P.SignalEntityRequest
        {
            InstanceId = entity,
            RequestId = signal.Id,
            Name = signal.Operation ?? "",
            Input = signal.Input,
            ScheduledTime = signal.Due?.ToProto(),
            ParentTraceContext = signal.Trace.ToProto(),
        };
        return connection.CallAsync((node, call) => node.Hub.SignalEntityAsync(request, call));
    }
}

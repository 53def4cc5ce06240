using DurableTask.Core;
using DurableTask.Core.History;
using DurableTask.Core.Query;
using Microsoft.Azure.WebJobs.Extensions.DurableTask;
using Microsoft.Azure.WebJobs.Host.Scale;
using Newtonsoft.Json.Linq;
using Outlast.DurableFunctions.Client;
using Outlast.DurableFunctions.Dispatch;
using Outlast.DurableFunctions.Transport;

namespace Outlast.DurableFunctions;

/// <summary>The capabilities and operations that the extension needs beyond the interfaces of DurableTask.Core.</summary>
internal sealed class OutlastProvider(HubConnection connection, OrchestrationService service, OrchestrationClient client)
    : DurabilityProvider(TypeName, service, client, connection.Settings.Name), IDisposable
{
    public const string TypeName = "outlast";

    /// <summary>
    /// Longer timers are split, so changing this breaks the replay of running instances. It cannot be
    /// <see cref="TimeSpan.MaxValue"/>, because the Python library adds it to the current time.
    /// </summary>
    public static readonly TimeSpan LongestTimer = TimeSpan.FromDays(365_000);

    private readonly OrchestrationService service = service;
    private readonly OrchestrationClient client = client;
    private BacklogScaler? scaler;

    public override bool SupportsPollFreeWait => true;

    public override bool GuaranteesOrderedDelivery => true;

    /// <summary>
    /// The server removes empty entities anyway. With this set, an empty classic scheduler forgets that its stopping
    /// host has suspended it, and continues as new forever.
    /// </summary>
    public override bool SupportsImplicitEntityDeletion => false;

    public override bool CheckStatusBeforeRaiseEvent => true;

    public override TimeSpan MaximumDelayTime { get => SplitTimers.IsSelected ? SplitTimers.LongestUnsplit : field; set; } = LongestTimer;

    public override TimeSpan LongRunningTimerIntervalLength { get => SplitTimers.IsSelected ? SplitTimers.Part : field; set; } = LongestTimer;

    /// <summary>The extension logs this, so it must not contain the token.</summary>
    public override JObject ConfigurationJson => new()
    {
        ["connectionName"] = ConnectionName,
        ["endpoints"] = string.Join(',', connection.Settings.Endpoints),
    };

    public override void SetUseSeparateQueueForEntityWorkItems(bool newValue) =>
        service.EntityBackendProperties.UseSeparateQueueForEntityWorkItems = newValue;

    /// <summary>Replaces an existing instance atomically. The base class terminates it in a separate step.</summary>
    public override Task CreateTaskOrchestrationAsync(
        TaskMessage creationMessage, OrchestrationStatus[] dedupeStatuses, CancellationToken cancellationToken) =>
        client.StartAsync(creationMessage, dedupeStatuses, cancellationToken);

    public override async Task<IList<OrchestrationState>> GetOrchestrationStateWithInputsAsync(string instanceId, bool showInput = true) =>
        await client.GetOrchestrationStateAsync(instanceId, executionId: null) is { } state
            ? [state.ClearFieldsImmutably(clearInput: !showInput, clearOutput: false)]
            : [];

    public override async Task<OrchestrationStatusQueryResult> GetOrchestrationStateWithPagination(
        OrchestrationStatusQueryCondition condition, CancellationToken cancellationToken)
    {
        var query = new OrchestrationQuery
        {
            RuntimeStatus = condition.RuntimeStatus?.Select(status => (OrchestrationStatus)status).ToList(),
            CreatedTimeFrom = condition.CreatedTimeFrom,
            CreatedTimeTo = condition.CreatedTimeTo,
            TaskHubNames = condition.TaskHubNames?.ToList(),
            InstanceIdPrefix = condition.InstanceIdPrefix,
            PageSize = condition.PageSize,
            ContinuationToken = condition.ContinuationToken,
            FetchInputsAndOutputs = true,
        };
        var page = await client.GetOrchestrationWithQueryAsync(query, cancellationToken);
        var states = page.OrchestrationState.Select(state => state.ClearFieldsImmutably(clearInput: !condition.ShowInput, clearOutput: false));
        return new()
        {
            DurableOrchestrationState = states.Select(ProviderUtils.ConvertOrchestrationStateToStatus).ToList(),
            ContinuationToken = page.ContinuationToken,
        };
    }

    public override Task<IAsyncEnumerable<HistoryEvent>> StreamOrchestrationHistoryAsync(string instanceId, CancellationToken cancellationToken) =>
        Task.FromResult(client.ReadHistoryAsync(instanceId, cancellationToken));

    public override async Task<PurgeHistoryResult> PurgeInstanceHistoryByInstanceId(string instanceId) =>
        new((await client.PurgeInstanceStateAsync(instanceId)).DeletedInstanceCount);

    public override async Task<int> PurgeHistoryByFilters(
        DateTime createdTimeFrom, DateTime? createdTimeTo, IEnumerable<OrchestrationStatus> runtimeStatus) =>
        (await client.PurgeInstanceStateAsync(new PurgeInstanceFilter(createdTimeFrom, createdTimeTo, runtimeStatus))).DeletedInstanceCount;

    public override Task RewindAsync(string instanceId, string reason) =>
        connection.CallAsync((node, call) => node.Hub.RewindInstanceAsync(new() { InstanceId = instanceId, Reason = reason }, call));

    public override Task MakeCurrentAppPrimaryAsync() => service.MakePrimaryAsync();

    /// <summary>All functions share one scaler, because they share the backlog.</summary>
    public override bool TryGetTargetScaler(
        string functionId, string functionName, string hubName, string connectionName, out ITargetScaler targetScaler)
    {
        targetScaler = LazyInitializer.EnsureInitialized(ref scaler, () => new(functionId, connection, service));
        return true;
    }

    public void Dispose() => connection.Dispose();
}

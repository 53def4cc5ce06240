using System.Collections.Concurrent;
using DurableTask.Core;
using DurableTask.Core.Entities;
using DurableTask.Core.History;
using Grpc.Core;
using Microsoft.Extensions.Logging;
using Outlast.DurableFunctions.Client;
using Outlast.DurableFunctions.Transport;

namespace Outlast.DurableFunctions.Dispatch;

/// <summary>Feeds the dispatchers of DurableTask.Core from the work item stream, and sends back their results.</summary>
internal sealed class OrchestrationService(HubConnection connection, ConcurrencyLimits limits, string? slotRefusal, SiteClaim? claim, ILogger log)
    : IEntityOrchestrationService
{
    /// <summary>The extension passes no deadline to a stop, and a hung function must not block it forever.</summary>
    private static readonly TimeSpan StopTimeout = TimeSpan.FromMinutes(10);

    private readonly WorkQueue<TaskOrchestrationWorkItem> orchestrations = new();
    private readonly WorkQueue<TaskOrchestrationWorkItem> entities = new();
    private readonly WorkQueue<TaskActivityWorkItem> activities = new();
    private readonly ConcurrentDictionary<TaskOrchestrationWorkItem, OrchestrationTurn> runningTurns = new();
    private volatile WorkItemStream? stream;

    /// <summary>Cancelled when the latest start ends.</summary>
    private volatile CancellationTokenSource? started;
    private Task background = Task.CompletedTask;

    public ConcurrencyLimits Limits => limits;

    /// <summary>Whether this host's slot never takes work.</summary>
    public bool IsPassiveSlot => slotRefusal is not null;

    /// <summary>Whether another function app takes this site's work.</summary>
    public bool IsPassiveApp => claim is { IsPassive: true };

    public int TaskOrchestrationDispatcherCount => 1;

    public int TaskActivityDispatcherCount => 1;

    public int MaxConcurrentTaskOrchestrationWorkItems => limits.Orchestrations;

    public int MaxConcurrentTaskActivityWorkItems => limits.Activities;

    public BehaviorOnContinueAsNew EventBehaviourForContinueAsNew => BehaviorOnContinueAsNew.Carryover;

    public EntityBackendQueries EntityBackendQueries { get; } = new EntityQueries(connection);

    public EntityBackendProperties EntityBackendProperties { get; } = new()
    {
        EntityMessageReorderWindow = TimeSpan.Zero,
        MaxConcurrentTaskEntityWorkItems = limits.Entities,
        MaxEntityOperationBatchSize = limits.EntityBatchSize,
        MaximumSignalDelayTime = OutlastProvider.LongestTimer,
        SupportsImplicitEntityDeletion = true,
    };

    /// <summary>Classic mode runs entities as orchestrations.</summary>
    private WorkQueue<TaskOrchestrationWorkItem> EntityQueue => EntityBackendProperties.UseSeparateQueueForEntityWorkItems ? entities : orchestrations;

    private Task[] Running => [.. orchestrations.Running, .. entities.Running, .. activities.Running];

    /// <summary>Does not wait for the server, so that the app's other functions start during an outage.</summary>
    public Task StartAsync()
    {
        if (slotRefusal is not null)
        {
            log.Passive(connection.HubName, slotRefusal);
            return Task.CompletedTask;
        }
        var stopping = (started = CancellationTokenSource.CreateLinkedTokenSource(connection.Closed)).Token;
        background = claim is null
            ? AttachAsync(Task.Delay(Timeout.Infinite, stopping))
            : Task.WhenAll(claim.RunAsync(stopping), AttachWhileClaimedAsync(claim, stopping));
        return Task.CompletedTask;
    }

    /// <summary>By default the extension calls every stop forced, including that of a deployment.</summary>
    public Task StopAsync(bool isForced) => StopAsync();

    /// <summary>Called when the host stops or enters drain mode.</summary>
    public async Task StopAsync()
    {
        started?.Cancel();
        await background.WaitAsync(StopTimeout).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    /// <summary>Moves the site's work to this function app, and then the hub to this site.</summary>
    public async Task MakePrimaryAsync()
    {
        if (slotRefusal is not null)
        {
            throw new InvalidOperationException($"A passive host cannot become the primary. {slotRefusal}");
        }
        if (claim is not null && started is { IsCancellationRequested: false })
        {
            await claim.TakeOverAsync();
        }
        else if (IsPassiveApp)
        {
            throw new InvalidOperationException("A draining host cannot take the work from another function app. Resume it first.");
        }
        await connection.CallAsync((node, call) => node.Lease.MakePrimaryAsync(new(), call));
    }

    /// <summary>Called at every start. Operators create hubs: a mistyped name must not yield one with default placement.</summary>
    public Task CreateIfNotExistsAsync() => Task.CompletedTask;

    public Task CreateAsync() => CreateAsync(recreateInstanceStore: false);

    public Task CreateAsync(bool recreateInstanceStore) =>
        connection.CallAsync((node, call) => node.Hub.CreateTaskHubAsync(new() { RecreateIfExists = recreateInstanceStore }, call));

    public Task DeleteAsync(bool deleteInstanceStore) => DeleteAsync();

    public Task DeleteAsync() => connection.CallAsync((node, call) => node.Hub.DeleteTaskHubAsync(new(), call));

    /// <summary>The server delays an abandoned item, so the others need not wait.</summary>
    public int GetDelayInSecondsAfterOnProcessException(Exception exception) => 0;

    public int GetDelayInSecondsAfterOnFetchException(Exception exception) => 1;

    /// <summary>Turns are never split, but no other call reveals the executions between a work item's first and last.</summary>
    public bool IsMaxMessageCountExceeded(int currentMessageCount, OrchestrationRuntimeState runtimeState)
    {
        if (runtimeState.NewEvents is [.., ContinueAsNewEvent])
        {
            runningTurns.FirstOrDefault(turn => turn.Key.OrchestrationRuntimeState == runtimeState).Value?.RecordExecution(runtimeState);
        }
        return false;
    }

    public Task<TaskOrchestrationWorkItem> LockNextTaskOrchestrationWorkItemAsync(TimeSpan receiveTimeout, CancellationToken cancellationToken) =>
        LockNextOrchestrationWorkItemAsync(receiveTimeout, cancellationToken);

    public async Task<TaskOrchestrationWorkItem> LockNextOrchestrationWorkItemAsync(TimeSpan receiveTimeout, CancellationToken cancellationToken)
    {
        var item = await TakeAsync(orchestrations, cancellationToken);
        if (item is OrchestrationTurn turn)
        {
            runningTurns[item] = turn;
        }
        return item!;
    }

    public Task<TaskOrchestrationWorkItem> LockNextEntityWorkItemAsync(TimeSpan receiveTimeout, CancellationToken cancellationToken) =>
        TakeAsync(entities, cancellationToken)!;

    public Task<TaskActivityWorkItem?> LockNextTaskActivityWorkItem(TimeSpan receiveTimeout, CancellationToken cancellationToken) =>
        TakeAsync(activities, cancellationToken);

    public Task RenewTaskOrchestrationWorkItemLockAsync(TaskOrchestrationWorkItem workItem) => Task.CompletedTask;

    public Task<TaskActivityWorkItem> RenewTaskActivityWorkItemLockAsync(TaskActivityWorkItem workItem) => Task.FromResult(workItem);

    public async Task CompleteTaskOrchestrationWorkItemAsync(
        TaskOrchestrationWorkItem workItem,
        OrchestrationRuntimeState newOrchestrationRuntimeState,
        IList<TaskMessage> outboundMessages,
        IList<TaskMessage> orchestratorMessages,
        IList<TaskMessage> timerMessages,
        TaskMessage continuedAsNewMessage,
        OrchestrationState orchestrationState)
    {
        switch (workItem)
        {
            case OrchestrationTurn turn when turn.ToResponse(newOrchestrationRuntimeState, new(outboundMessages, orchestratorMessages)) is { } response:
                await RespondAsync(turn.InstanceId, (node, call) => node.Hub.CompleteOrchestratorTaskAsync(response, call));
                turn.IsAnswered = true;
                break;
            // A stopping host may have run no operation.
            case EntityBatch { IsDeclined: false } batch
                when batch.ToResponse(newOrchestrationRuntimeState, orchestratorMessages, EntityQueue == orchestrations) is { Results.Count: > 0 } result:
                await RespondAsync(batch.InstanceId, (node, call) => node.Hub.CompleteEntityTaskAsync(result, call));
                batch.IsAnswered = true;
                break;
        }
    }

    /// <summary>Deferred until the release, because the dispatcher also completes an item whose version it has declined.</summary>
    public Task AbandonTaskOrchestrationWorkItemAsync(TaskOrchestrationWorkItem workItem)
    {
        ((InstanceWorkItem)workItem).IsDeclined = true;
        return Task.CompletedTask;
    }

    public Task ReleaseTaskOrchestrationWorkItemAsync(TaskOrchestrationWorkItem workItem)
    {
        runningTurns.TryRemove(workItem, out _);
        var response = workItem switch
        {
            OrchestrationTurn { IsAnswered: false } turn => AbandonTurnAsync(turn.InstanceId, turn.CompletionToken),
            EntityBatch { IsAnswered: false } batch => RespondAsync(
                batch.InstanceId, (node, call) => node.Hub.AbandonTaskEntityWorkItemAsync(new() { CompletionToken = batch.CompletionToken }, call)),
            _ => Task.CompletedTask,
        };
        return (workItem is EntityBatch ? EntityQueue : orchestrations).FinishAsync(workItem, response);
    }

    public Task CompleteTaskActivityWorkItemAsync(TaskActivityWorkItem workItem, TaskMessage responseMessage)
    {
        var response = ((ActivityWorkItem)workItem).ToResponse(responseMessage.Event);
        return activities.FinishAsync(workItem, RespondAsync(response.InstanceId, (node, call) => node.Hub.CompleteActivityTaskAsync(response, call)));
    }

    public Task AbandonTaskActivityWorkItemAsync(TaskActivityWorkItem workItem)
    {
        var activity = (ActivityWorkItem)workItem;
        var response = RespondAsync(
            activity.InstanceId, (node, call) => node.Hub.AbandonTaskActivityWorkItemAsync(new() { CompletionToken = activity.CompletionToken }, call));
        return activities.FinishAsync(workItem, response);
    }

    /// <summary>With <c>useGracefulShutdown</c>, the dispatchers stop several seconds before this service does.</summary>
    private async Task<T?> TakeAsync<T>(WorkQueue<T> queue, CancellationToken dispatcherStopping)
        where T : class
    {
        var current = started;
        var item = await queue.TakeAsync(dispatcherStopping);
        if (item is null)
        {
            current?.Cancel();
        }
        return item;
    }

    /// <summary>A stream that is still finishing its items does not delay the next one.</summary>
    private async Task AttachWhileClaimedAsync(SiteClaim siteClaim, CancellationToken stopping)
    {
        var attachments = new List<Task>();
        while (await siteClaim.WaitUntilAsync(mayWork: true, stopping))
        {
            var lost = siteClaim.WaitUntilAsync(mayWork: false, stopping);
            attachments.RemoveAll(attachment => attachment.IsCompleted);
            attachments.Add(AttachAsync(lost));
            await lost;
        }
        await Task.WhenAll(attachments);
    }

    /// <summary>
    /// Takes work until <paramref name="detaching"/> ends, and then finishes the running items. That has no time limit,
    /// because closing the stream makes the server reassign them.
    /// </summary>
    private async Task AttachAsync(Task detaching)
    {
        using var closing = CancellationTokenSource.CreateLinkedTokenSource(connection.Closed);
        // Set before the first item can arrive.
        var current = stream = new(connection, limits, log);
        var closed = Task.WhenAll(
            current.RunAsync(Receive, AbandonQueuedItems, closing.Token),
            new LeaseWatcher(connection, log).RunAsync(closing.Token));
        await detaching.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (!connection.Closed.IsCancellationRequested)
        {
            current.Detach();
            AbandonQueuedItems();
            log.Detached(connection.HubName, Running.Length);
            await Task.WhenAll(Running).WaitAsync(connection.Closed).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
        closing.Cancel();
        await closed;
    }

    private void Receive(P.WorkItem item, CancellationToken session)
    {
        switch (item)
        {
            case { OrchestratorRequest: { } turn }:
                // Not awaited, so that fetching a long history delays no other item.
                _ = ReceiveTurnAsync(turn, item.CompletionToken, session);
                break;
            case { ActivityRequest: { } activity }:
                Enqueue(activities, new ActivityWorkItem(activity, item.CompletionToken));
                break;
            case { EntityRequestV2: { } batch }:
                Enqueue(EntityQueue, new EntityBatch(batch, item.CompletionToken));
                break;
        }
    }

    private async Task ReceiveTurnAsync(P.OrchestratorRequest request, string completionToken, CancellationToken session)
    {
        try
        {
            IEnumerable<P.HistoryEvent> past = request.RequiresHistoryStreaming
                ? await connection.ReadHistoryAsync(new() { InstanceId = request.InstanceId, ExecutionId = request.ExecutionId, ForWorkItemProcessing = true }, session)
                : request.PastEvents;
            Enqueue(orchestrations, new OrchestrationTurn(request, past, completionToken));
        }
        catch (Exception error)
        {
            if (!session.IsCancellationRequested)
            {
                log.WorkItemDropped(LogLevel.Warning, request.InstanceId, error.Message);
                await AbandonTurnAsync(request.InstanceId, completionToken);
            }
        }
    }

    private void Enqueue<T>(WorkQueue<T> queue, T item)
        where T : class
    {
        queue.Add(item);
        if (stream is { IsDetached: true })
        {
            AbandonQueuedItems();
        }
    }

    /// <summary>The server may leave an ended stream its work, and cannot tell which items have not started.</summary>
    private void AbandonQueuedItems()
    {
        orchestrations.Clear(ReleaseTaskOrchestrationWorkItemAsync);
        entities.Clear(ReleaseTaskOrchestrationWorkItemAsync);
        activities.Clear(AbandonTaskActivityWorkItemAsync);
    }

    private Task AbandonTurnAsync(string instanceId, string completionToken) =>
        RespondAsync(instanceId, (node, call) => node.Hub.AbandonTaskOrchestratorWorkItemAsync(new() { CompletionToken = completionToken }, call));

    private async Task RespondAsync<T>(string instanceId, Func<NodeChannel, CallOptions, AsyncUnaryCall<T>> send)
    {
        try
        {
            await connection.CallAsync(send);
        }
        catch (Exception) when (connection.Closed.IsCancellationRequested)
        {
            // The host has stopped, and its items were reassigned.
        }
        catch (Exception error) when (error.InnerException is RpcException cause)
        {
            // Stale items are routine after a termination, an election or a lease change.
            log.WorkItemDropped(cause.StatusCode == StatusCode.NotFound ? LogLevel.Debug : LogLevel.Warning, instanceId, error.Message);
            if (cause.Code() is null)
            {
                // The response may never have arrived, in which case the item is still assigned to this stream.
                stream?.Reset();
            }
        }
    }
}

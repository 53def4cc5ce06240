using System.Diagnostics;
using DurableTask.Core;
using DurableTask.Core.Exceptions;
using DurableTask.Core.History;
using Grpc.Core;
using Outlast.AzureStorageExport.Source;
using Outlast.DurableFunctions.Client;
using Outlast.DurableFunctions.Conversion;
using Outlast.DurableFunctions.Transport;

namespace Outlast.AzureStorageExport;

/// <summary>Sends the messages that an export could not read to Outlast, as they become visible. It deletes none.</summary>
internal sealed class Forwarder(StorageHub hub, Ledger ledger, HubConnection connection)
{
    private static readonly TimeSpan ShortestPause = TimeSpan.FromSeconds(5);
    private static readonly OrchestrationStatus[] Unfinished = [OrchestrationStatus.Pending, OrchestrationStatus.Running, OrchestrationStatus.Suspended];
    private readonly OrchestrationClient target = new(connection);

    public async Task<ExitCode> RunAsync(CancellationToken cancellation)
    {
        for (var reported = -1; ;)
        {
            var clock = Stopwatch.StartNew();
            await CheckStoppedAsync(cancellation);
            var contents = await hub.Control.ReadAsync(cancellation);
            foreach (var message in contents.Visible.Where(message => !ledger.IsSettled(message)))
            {
                if (message.InsertedAt > ledger.Header.At)
                {
                    Terminal.Warn($"a client has written to {Terminal.Quote(message.Target.InstanceId)} in Azure Storage since the export");
                }
                ledger.Settle(message, isLost: !ledger.IsRebuilt(message) && !await ForwardAsync(message));
            }
            if (ledger.Unread <= 0 || contents.Invisible == 0)
            {
                break;
            }
            if (reported != ledger.Unread)
            {
                Console.Error.WriteLine($"waiting for unread messages: {reported = ledger.Unread}");
            }
            // Reading a long queue costs two requests per message.
            await Task.Delay(ShortestPause + (10 * clock.Elapsed), cancellation);
        }
        if (ledger.Unread > 0 || ledger.Lost > 0)
        {
            throw new Refusal(
                $"of the unread messages, {ledger.Lost} could not be forwarded and {Math.Max(0, ledger.Unread)} left the queues unseen\n"
                + "  Check the instances that the warnings name, and whether the app has run on Azure Storage since the export.");
        }
        Console.WriteLine($"all unread messages have surfaced: {ledger.Header.Unread}");
        return ExitCode.Done;
    }

    private async Task CheckStoppedAsync(CancellationToken cancellation)
    {
        try
        {
            await hub.CheckStoppedAsync(cancellation);
        }
        catch (Refusal running)
        {
            throw new Refusal(
                $"{running.Message.Split('\n')[0]}\n  After a rollback, the app delivers the messages itself. Otherwise stop it at once: it runs every instance a second time.");
        }
    }

    /// <summary>Returns false if the message matters and Outlast cannot take it from a client.</summary>
    private async Task<bool> ForwardAsync(QueuedMessage message)
    {
        var (task, isForEntity) = (message.Data.TaskMessage, EntityEvents.IsEntity(message.Target.InstanceId));
        var what = $"{message.Event.EventType} for {Terminal.Quote(message.Target.InstanceId)}";
        // A forwarder that died before it recorded the message sends it again.
        connection.IdempotencyKey = message.Id;
        try
        {
            switch (message.Event)
            {
                // The export has rebuilt every timer and lock that still matters.
                case TimerFiredEvent:
                case EventRaisedEvent raised when isForEntity && (!EntityEvents.IsRequest(raised.Name) || Request(raised).LockSet is not null):
                    return true;
                case ExecutionStartedEvent start when StoredExecution.ParentOf(start) is null:
                    await target.CreateTaskOrchestrationAsync(task, Unfinished);
                    break;
                // An entity's reply names an execution.
                case EventRaisedEvent signal when isForEntity ? Request(signal).IsSignal : string.IsNullOrEmpty(message.Target.ExecutionId):
                case ExecutionTerminatedEvent or ExecutionSuspendedEvent or ExecutionResumedEvent:
                    await target.SendTaskOrchestrationMessageAsync(task);
                    break;
                default:
                    Terminal.Warn($"cannot forward {what}: only a worker can send it");
                    return false;
            }
        }
        catch (Exception error) when (error is ArgumentException or OrchestrationAlreadyExistsException && error.InnerException is RpcException)
        {
            Terminal.Warn($"cannot forward {what}: {error.Message}");
            return false;
        }
        Console.WriteLine($"forwarded {what} to task hub {Terminal.Quote(connection.HubName)}");
        return true;

        static StoredRequest Request(EventRaisedEvent raised) => StoredJson.Read<StoredRequest>(raised.Input);
    }
}

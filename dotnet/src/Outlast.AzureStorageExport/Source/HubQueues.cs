using System.Text;
using Azure.Storage.Queues;
using Azure.Storage.Queues.Models;
using DurableTask.AzureStorage;
using Newtonsoft.Json;

namespace Outlast.AzureStorageExport.Source;

/// <summary>The visible messages of some queues, and how many more they hold.</summary>
internal sealed record QueueContents(List<QueuedMessage> Visible, int Invisible);

/// <summary>Reads queues without consuming them.</summary>
internal sealed class HubQueues(IReadOnlyList<QueueClient> queues, Func<string, Task<string>> downloadBlob)
{
    /// <summary>The most messages that one request returns.</summary>
    private const int Batch = 32;

    public async Task<int> CountAsync(CancellationToken cancellation) =>
        (await Task.WhenAll(queues.Select(queue => CountAsync(queue, cancellation)))).Sum();

    public async Task<QueueContents> ReadAsync(CancellationToken cancellation)
    {
        var all = await Task.WhenAll(queues.Select(queue => ReadAsync(queue, cancellation)));
        return new(
            [.. all.SelectMany(queue => queue.Visible).OrderBy(message => message.DueAt).ThenBy(message => message.Data.SequenceNumber)],
            all.Sum(queue => queue.Invisible));
    }

    private static async Task<int> CountAsync(QueueClient queue, CancellationToken cancellation) =>
        (await queue.GetPropertiesAsync(cancellation)).Value.ApproximateMessagesCount;

    /// <summary>Hides the messages to reach those behind them, and makes them visible again in their order.</summary>
    private static async Task<List<RawMessage>> ReceiveAllAsync(QueueClient queue, int count, CancellationToken cancellation)
    {
        // This is also how long they stay hidden if the process is killed.
        var hiddenFor = TimeSpan.FromSeconds(120 + (count / 20));
        var received = new OrderedDictionary<string, QueueMessage>();
        try
        {
            // A cancelled request could hide messages without returning their receipts.
            while ((await queue.ReceiveMessagesAsync(Batch, hiddenFor, CancellationToken.None)).Value is { Length: > 0 } batch)
            {
                Array.ForEach(batch, message => received[message.MessageId] = message);
                Terminal.Progress($"read {received.Count} of {count} messages in {queue.Name}");
                cancellation.ThrowIfCancellationRequested();
            }
        }
        finally
        {
            foreach (var message in received.Values)
            {
                await queue.UpdateMessageAsync(message.MessageId, message.PopReceipt, message.Body, TimeSpan.Zero, CancellationToken.None);
                Terminal.Progress($"making the messages in {queue.Name} visible again");
            }
        }
        return [.. received.Values.Select(message => new RawMessage(message.MessageId, message.InsertedOn, message.Body))];
    }

    private async Task<QueueContents> ReadAsync(QueueClient queue, CancellationToken cancellation)
    {
        var count = await CountAsync(queue, cancellation);
        var peeked = (await queue.PeekMessagesAsync(Batch, cancellation)).Value;
        var visible = peeked.Length < Batch
            ? [.. peeked.Select(message => new RawMessage(message.MessageId, message.InsertedOn, message.Body))]
            : await ReceiveAllAsync(queue, count, cancellation);
        var messages = new List<QueuedMessage>();
        foreach (var message in visible)
        {
            cancellation.ThrowIfCancellationRequested();
            messages.Add(await DecodeAsync(queue, message));
        }
        return new(messages, Math.Max(0, count - messages.Count));
    }

    private async Task<QueuedMessage> DecodeAsync(QueueClient queue, RawMessage message)
    {
        try
        {
            var text = message.Body.ToString();
            var data = StoredJson.Read<MessageData>(text.StartsWith('{') ? text : Encoding.UTF8.GetString(Convert.FromBase64String(text)));
            if (!string.IsNullOrEmpty(data.CompressedBlobName))
            {
                data = StoredJson.Read<MessageData>(await downloadBlob(data.CompressedBlobName));
            }
            return data.TaskMessage is { Event: not null, OrchestrationInstance.InstanceId: not null }
                ? new(message.Id, message.InsertedOn?.UtcDateTime ?? default, data)
                : throw new FormatException();
        }
        catch (Exception error) when (error is JsonException or FormatException || StorageHub.IsNotFound(error))
        {
            throw new Refusal(
                $"message {message.Id} of the queue {queue.Name} is not a Durable Task message, or its blob is gone\n"
                + "  The app cannot process it either. Delete it from the queue, and run this command again.");
        }
    }

    private sealed record RawMessage(string Id, DateTimeOffset? InsertedOn, BinaryData Body);
}

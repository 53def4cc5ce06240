using System.Collections.Concurrent;
using System.Threading.Channels;

namespace Outlast.DurableFunctions.Dispatch;

/// <summary>Items that wait for a dispatcher or run in it. The server bounds their number by the stream's concurrency limits.</summary>
internal sealed class WorkQueue<T>
    where T : class
{
    private readonly Channel<T> items = Channel.CreateUnbounded<T>();
    private readonly ConcurrentDictionary<T, TaskCompletionSource> running = new();

    /// <summary>A task for each item that was taken and is not finished.</summary>
    public IEnumerable<Task> Running => running.Values.Select(finished => finished.Task);

    public void Add(T item) => items.Writer.TryWrite(item);

    /// <summary>Removes the items that no dispatcher has taken, without waiting for the server's replies.</summary>
    public void Clear(Func<T, Task> abandon)
    {
        while (items.Reader.TryRead(out var item))
        {
            _ = abandon(item);
        }
    }

    /// <summary>Returns null when the dispatcher stops. It has nothing else to do, so its receive timeout is not needed.</summary>
    public async Task<T?> TakeAsync(CancellationToken stopping)
    {
        try
        {
            T? item;
            // A stopped dispatcher would discard the item.
            while (stopping.IsCancellationRequested || !items.Reader.TryRead(out item))
            {
                await items.Reader.WaitToReadAsync(stopping);
            }
            running[item] = new(TaskCreationOptions.RunContinuationsAsynchronously);
            return item;
        }
        catch (OperationCanceledException)
        {
            return null;
        }
    }

    /// <summary>Marks the item as finished once its response has been sent.</summary>
    public async Task FinishAsync(T item, Task response)
    {
        try
        {
            await response;
        }
        finally
        {
            running.TryRemove(item, out var finished);
            finished?.SetResult();
        }
    }
}

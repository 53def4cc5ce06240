using System.Threading.Channels;

namespace Outlast.DurableFunctions.Dispatch;

/// <summary>Items that wait for a dispatcher. The server bounds their number by the stream's concurrency limits.</summary>
internal sealed class WorkQueue<T>
    where T : class
{
    private readonly Channel<T> items = Channel.CreateUnbounded<T>();

    public void Add(T item) => items.Writer.TryWrite(item);

    public void Clear()
    {
        while (items.Reader.TryRead(out _))
        {
        }
    }

    /// <summary>Returns null when the dispatcher stops. It has nothing else to do, so its receive timeout is not needed.</summary>
    public async Task<T?> TakeAsync(CancellationToken stopping)
    {
        try
        {
            return await items.Reader.ReadAsync(stopping);
        }
        catch (OperationCanceledException)
        {
            return null;
        }
    }
}

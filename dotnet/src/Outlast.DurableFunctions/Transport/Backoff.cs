namespace Outlast.DurableFunctions.Transport;

/// <summary>Exponential backoff with jitter. The cap is low because a site without workers soon loses the lease.</summary>
internal static class Backoff
{
    public static Task DelayAsync(int failures, CancellationToken cancellation)
    {
        var limit = (int)Math.Min(50 * Math.Pow(2, failures), 2_000);
        return Task.Delay(Random.Shared.Next(limit / 2, limit), cancellation);
    }
}

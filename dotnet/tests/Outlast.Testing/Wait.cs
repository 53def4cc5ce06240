using System.Diagnostics;
using System.Runtime.CompilerServices;

namespace Outlast.Testing;

/// <summary>Polls for a state.</summary>
public static class Wait
{
    /// <summary>Only ends a test that would otherwise hang.</summary>
    public static readonly TimeSpan Limit = TimeSpan.FromMinutes(2);

    /// <summary>Returns the first value that meets the condition.</summary>
    public static async Task<T> ForAsync<T>(
        Func<Task<T>> read, Func<T, bool> condition, [CallerArgumentExpression(nameof(condition))] string what = "")
    {
        var clock = Stopwatch.StartNew();
        for (var pause = 10; ; pause = Math.Min(2 * pause, 200))
        {
            var value = await read();
            if (condition(value))
            {
                return value;
            }
            if (clock.Elapsed > Limit)
            {
                throw new TimeoutException($"Timed out waiting for {what}. Last value: {value}");
            }
            await Task.Delay(pause);
        }
    }

    public static Task UntilAsync(Func<Task<bool>> condition, [CallerArgumentExpression(nameof(condition))] string what = "") =>
        ForAsync(condition, holds => holds, what);

    public static Task UntilAsync(Func<bool> condition, [CallerArgumentExpression(nameof(condition))] string what = "") =>
        UntilAsync(() => Task.FromResult(condition()), what);
}

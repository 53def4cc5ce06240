using System.Collections.Concurrent;

namespace Outlast.FunctionHost.Functions;

/// <summary>An activity that fails its first runs, how often an orchestration runs it, and the message of its inner exception.</summary>
public sealed record Job(string Key, int Failures = 0, int Runs = 1, string? Cause = null)
{
    private static readonly ConcurrentDictionary<string, int> RunsByKey = new();

    /// <summary>Returns how often this key has run in this process.</summary>
    public int Run()
    {
        var run = RunsByKey.AddOrUpdate(Key, 1, (_, runs) => runs + 1);
        return run > Failures ? run : throw new InvalidDataException($"run {run} failed", Cause is null ? null : new TimeoutException(Cause));
    }
}

/// <summary>An operation on a counter entity.</summary>
public sealed record Operation(string Key, string Name, int Amount = 0);

/// <summary>The activity of scripts. It records each run in the file that one app setting names, and never ends for the text in another.</summary>
public static class ScriptStep
{
    public const string LogSetting = "STEP_LOG";
    public const string HangSetting = "STEP_HANG";

    private static readonly Lock Appending = new();

    public static string Run(string text)
    {
        lock (Appending)
        {
            File.AppendAllText(Environment.GetEnvironmentVariable(LogSetting)!, $"{text.Split(' ')[0]}\n");
        }
        Thread.Sleep(text == Environment.GetEnvironmentVariable(HangSetting) ? Timeout.Infinite : 0);
        return text;
    }
}

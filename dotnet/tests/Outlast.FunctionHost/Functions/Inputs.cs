using System.Collections.Concurrent;

namespace Outlast.FunctionHost.Functions;

/// <summary>An activity that fails its first runs, and how often an orchestration runs it.</summary>
public sealed record Job(string Key, int Failures = 0, int Runs = 1)
{
    private static readonly ConcurrentDictionary<string, int> RunsByKey = new();

    /// <summary>Returns how often this key has run in this process.</summary>
    public int Run()
    {
        var run = RunsByKey.AddOrUpdate(Key, 1, (_, runs) => runs + 1);
        return run > Failures ? run : throw new InvalidDataException($"run {run} failed");
    }
}

/// <summary>An operation on a counter entity.</summary>
public sealed record Operation(string Key, string Name, int Amount = 0);

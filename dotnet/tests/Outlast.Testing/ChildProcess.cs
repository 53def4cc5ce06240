using System.Collections.Concurrent;
using System.Diagnostics;

namespace Outlast.Testing;

/// <summary>A process whose output is recorded. Disposing of it kills it.</summary>
public sealed class ChildProcess : IDisposable
{
    private readonly Process process;
    private readonly ConcurrentQueue<(bool IsError, string Text)> lines = new();

    /// <summary>Starts a program without this process's <c>OUTLAST_</c> variables, which a node would read as settings.</summary>
    public ChildProcess(string program, IEnumerable<string> arguments, IReadOnlyDictionary<string, string>? environment = null)
    {
        var start = new ProcessStartInfo(program, arguments)
        {
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };
        foreach (var name in start.Environment.Keys.Where(name => name.StartsWith("OUTLAST_", StringComparison.Ordinal)).ToList())
        {
            start.Environment.Remove(name);
        }
        foreach (var (name, value) in environment ?? new Dictionary<string, string>())
        {
            start.Environment[name] = value;
        }
        process = Process.Start(start)!;
        process.OutputDataReceived += (_, line) => Record(false, line.Data);
        process.ErrorDataReceived += (_, line) => Record(true, line.Data);
        process.BeginOutputReadLine();
        process.BeginErrorReadLine();
    }

    public event Action<string>? LineReceived;

    public int Id => process.Id;

    public StreamWriter Input => process.StandardInput;

    /// <summary>Standard output and standard error so far.</summary>
    public IEnumerable<string> Lines => lines.Select(line => line.Text);

    public string Log => string.Join('\n', Lines);

    /// <summary>Runs a program that must succeed, and returns its standard output.</summary>
    public static async Task<string> RunAsync(
        string program, IEnumerable<string> arguments, IReadOnlyDictionary<string, string>? environment = null)
    {
        using var child = new ChildProcess(program, arguments, environment);
        return await child.WaitForExitAsync() == 0
            ? string.Join('\n', child.lines.Where(line => !line.IsError).Select(line => line.Text))
            : throw new InvalidOperationException($"{program} {string.Join(' ', arguments)} failed:\n{child.Log}");
    }

    /// <summary>Closes standard input, and returns the exit code.</summary>
    public async Task<int> WaitForExitAsync()
    {
        Input.Close();
        await process.WaitForExitAsync().WaitAsync(5 * Wait.Limit);
        return process.ExitCode;
    }

    /// <summary>Returns the first line that contains the text, after ignoring <paramref name="skip"/> such lines.</summary>
    public async Task<string> WaitForLineAsync(string text, int skip = 0)
    {
        string? Find() => Lines.Where(line => line.Contains(text, StringComparison.Ordinal)).ElementAtOrDefault(skip);
        await Wait.ForAsync(() => Task.FromResult(this), _ => Find() is not null || HasExited(), text);
        return Find() ?? throw new InvalidOperationException($"The process exited without printing \"{text}\":\n{Log}");
    }

    /// <summary>Once this is true, the log is complete.</summary>
    public bool HasExited() => process.HasExited && process.WaitForExit(Timeout.Infinite);

    public override string ToString() => Log;

    public void Dispose()
    {
        process.Kill(entireProcessTree: true);
        process.WaitForExit();
    }

    private void Record(bool isError, string? text)
    {
        if (text is not null)
        {
            lines.Enqueue((isError, text));
            LineReceived?.Invoke(text);
        }
    }
}

using System.Diagnostics;
using Newtonsoft.Json;

namespace Outlast.AzureStorageExport;

/// <summary>Progress and warnings go to standard error.</summary>
internal static class Terminal
{
    private static readonly Stopwatch SinceProgress = Stopwatch.StartNew();

    /// <summary>Escapes the control characters in an application's text.</summary>
    public static string Quote(string text) => JsonConvert.ToString(text);

    public static void Warn(string text) => Console.Error.WriteLine($"warning: {text}");

    /// <summary>Prints at most one line in five seconds.</summary>
    public static void Progress(string text)
    {
        if (SinceProgress.Elapsed.TotalSeconds >= 5)
        {
            SinceProgress.Restart();
            Console.Error.WriteLine(text);
        }
    }
}

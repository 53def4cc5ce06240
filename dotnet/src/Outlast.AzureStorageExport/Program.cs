// The command line: `export` writes a task hub to a file, and `forward` sends what it could not read.
using System.Runtime.InteropServices;
using Azure;
using Outlast.AzureStorageExport;
using Outlast.AzureStorageExport.Source;
using Outlast.DurableFunctions.Client;
using Outlast.DurableFunctions.Transport;

const string Usage = """
    Moves a Durable Functions task hub from Azure Storage to Outlast.

    outlast-azure export HUB --to FILE [--quiet-period SECONDS] [--storage VARIABLE]
        Writes the hub of a stopped app to FILE, for `outlast hub import`.
    outlast-azure forward FILE.ledger [--hub HUB] [--outlast VARIABLE] [--storage VARIABLE]
        Sends the messages that the export could not read to Outlast, as they become due.

    --quiet-period  How long a stopped host's messages can stay invisible [default: 600]
    --hub           The hub in Outlast [default: its name in Azure Storage]
    --storage       The variable with the account's connection string [default: AzureWebJobsStorage]
    --outlast       The variable with Outlast's connection string [default: OutlastConnection]

    Exit codes: 0 done, 1 failed, 2 wrong usage, 3 exported with unread messages.
    """;

using var interrupted = new CancellationTokenSource();
using var onInterrupt = PosixSignalRegistration.Create(PosixSignal.SIGINT, Interrupt);
using var onTerminate = PosixSignalRegistration.Create(PosixSignal.SIGTERM, Interrupt);
try
{
    return (int)(args switch
    {
        _ when args.Intersect(["--help", "-h"]).Any() => ShowUsage(),
        ["export", [not '-', ..] hub, .. var rest] => await ExportAsync(hub, ParseOptions(rest, "--to", "--quiet-period", "--storage")),
        ["forward", [not '-', ..] ledger, .. var rest] => await ForwardAsync(ledger, ParseOptions(rest, "--hub", "--outlast", "--storage")),
        _ => throw Misused("expected `export HUB` or `forward FILE.ledger`"),
    });
}
catch (Exception error) when (Explain(error) is { } refusal)
{
    Console.Error.WriteLine($"error: {refusal.Message}");
    return (int)refusal.Code;
}

// The first signal lets the command make the messages that it holds visible again.
void Interrupt(PosixSignalContext signal)
{
    signal.Cancel = !interrupted.IsCancellationRequested;
    interrupted.Cancel();
}

async Task<ExitCode> ExportAsync(string name, Dictionary<string, string> options)
{
    if (options.GetValueOrDefault("--to") is not ({ Length: > 0 } and not "-" and var path))
    {
        throw Misused("--to must name a file");
    }
    if (!int.TryParse(options.GetValueOrDefault("--quiet-period", $"{Exporter.DefaultQuietSeconds}"), out var seconds) || seconds < 0)
    {
        throw Misused("--quiet-period must be a number of seconds");
    }
    if (new[] { path, Ledger.PathFor(path) }.FirstOrDefault(Path.Exists) is { } existing)
    {
        throw new Refusal($"{existing} exists\n  Delete it, or choose another name with --to.");
    }
    using var hub = await OpenAsync(name, options);
    return await Exporter.RunAsync(hub, path, seconds, interrupted.Token);
}

async Task<ExitCode> ForwardAsync(string path, Dictionary<string, string> options)
{
    using var ledger = Ledger.Open(path);
    using var connection = Connect(options.GetValueOrDefault("--outlast", "OutlastConnection"), options.GetValueOrDefault("--hub", ledger.Header.Hub));
    using var hub = await OpenAsync(ledger.Header.Hub, options);
    if (hub.Account != ledger.Header.Account)
    {
        throw new Refusal($"{path} belongs to the storage account {ledger.Header.Account}, not {hub.Account}\n  Give that account's connection string.");
    }
    var client = new OrchestrationClient(connection);
    // The first message may be days away, so a wrong address, token or hub must fail here.
    await client.GetOrchestrationWithQueryAsync(new() { PageSize = 1, FetchInputsAndOutputs = false }, interrupted.Token);
    return await new Forwarder(hub, ledger, connection).RunAsync(interrupted.Token);
}

Task<StorageHub> OpenAsync(string name, Dictionary<string, string> options) =>
    StorageHub.OpenAsync(name, VariableName(options.GetValueOrDefault("--storage", "AzureWebJobsStorage")), interrupted.Token);

static HubConnection Connect(string variable, string hub)
{
    try
    {
        return new(ConnectionSettings.Parse(VariableName(variable), Environment.GetEnvironmentVariable(variable)), hub);
    }
    catch (InvalidOperationException error)
    {
        throw new Refusal(error.Message, ExitCode.Usage);
    }
}

// Errors quote the name, so it must not be a misplaced secret.
static string VariableName(string text) =>
    text.Contains('=') ? throw Misused("--storage and --outlast take the name of an environment variable, not a connection string") : text;

static Dictionary<string, string> ParseOptions(string[] words, params string[] known)
{
    var options = new Dictionary<string, string>();
    return words.Chunk(2).All(pair => pair is [var name, var value] && known.Contains(name) && options.TryAdd(name, value))
        ? options
        : throw Misused($"this command takes {string.Join(", ", known)}, each once and followed by its value");
}

static ExitCode ShowUsage()
{
    Console.WriteLine(Usage);
    return ExitCode.Done;
}

static Refusal Misused(string why) => new($"{why}\n  See: outlast-azure --help", ExitCode.Usage);

static Refusal? Explain(Exception error) => error switch
{
    Refusal refusal => refusal,
    OperationCanceledException => new("interrupted\n  Run the command again."),
    RequestFailedException { Status: > 0 } failed => new(
        $"the storage account answered {failed.Status} {failed.ErrorCode}\n"
        + "  Check that it holds the hub's tables, and that the connection string may read tables and blobs and process queues."),
    RequestFailedException failed => new($"cannot reach the storage account: {failed.Message}\n  Check its endpoints, and run the command again."),
    { InnerException: Grpc.Core.RpcException } => new($"{error.Message}\n  Run the command again; it continues where it stopped."),
    IOException or UnauthorizedAccessException => new($"{error.Message}\n  Check the path, its permissions, the free space and that no other forwarder runs. Then run the command again."),
    { InnerException: { } cause } => Explain(cause),
    _ => null,
};

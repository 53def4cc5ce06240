namespace Outlast.DurableFunctions.Tests.Harness;

/// <summary>The Azure Storage emulator, in memory and on loopback.</summary>
public sealed class Azurite : IDisposable
{
    private const string Account = "outlast";
    private static readonly string Key = Convert.ToBase64String("a key for tests"u8);

    private readonly Dictionary<string, int> ports = new[] { "blob", "queue", "table" }.ToDictionary(name => name, _ => TestEnvironment.ReservePort());
    private ChildProcess? process;

    public string ConnectionString => $"DefaultEndpointsProtocol=http;AccountName={Account};AccountKey={Key};"
        + $"BlobEndpoint={Url("blob")};QueueEndpoint={Url("queue")};TableEndpoint={Url("table")}";

    /// <summary>Selects the Azure Storage provider, and shortens its idle polling from 30 seconds.</summary>
    public (string, string)[] ProviderSettings =>
    [
        ("AzureWebJobsStorage", ConnectionString),
        (FunctionApp.Option + "storageProvider__type", "AzureStorage"),
        (FunctionApp.Option + "storageProvider__maxQueuePollingInterval", "00:00:00.5"),
    ];

    public Task StartAsync()
    {
        string[] arguments =
        [
            Path.Combine(TestEnvironment.Require("OUTLAST_STORES"), "npm/node_modules/.bin/azurite"),
            "--disableTelemetry", "--inMemoryPersistence", "--skipApiVersionCheck", "--silent",
            .. ports.SelectMany(port => new[] { $"--{port.Key}Host", "127.0.0.1", $"--{port.Key}Port", $"{port.Value}" }),
        ];
        process = new(TestEnvironment.Require("OUTLAST_NODE"), arguments, new Dictionary<string, string> { ["AZURITE_ACCOUNTS"] = $"{Account}:{Key}" });
        return process.WaitForLineAsync("successfully listening", skip: ports.Count - 1);
    }

    public void Dispose() => process?.Dispose();

    private string Url(string service) => $"http://127.0.0.1:{ports[service]}/{Account}";
}

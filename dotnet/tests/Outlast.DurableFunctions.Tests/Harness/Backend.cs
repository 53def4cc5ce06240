namespace Outlast.DurableFunctions.Tests.Harness;

/// <summary>
/// A node with the task hub <c>orders</c>. With <c>STORAGE_PROVIDER=AzureStorage</c>, apps use that provider instead,
/// and each failing scenario shows a difference.
/// </summary>
public sealed class Backend : IAsyncLifetime, IDisposable
{
    private readonly Azurite azurite = new();
    private FunctionApp? sharedApp;

    public static bool IsAzureStorage => Environment.GetEnvironmentVariable("STORAGE_PROVIDER") == "AzureStorage";

    public OutlastNode Node { get; } = new();

    public (string, string)[] Settings => IsAzureStorage ? azurite.ProviderSettings : [FunctionApp.ConnectedTo(Node)];

    /// <summary>Its entity batches are smaller than the server's, so that it completes them only in part.</summary>
    public FunctionApp SharedApp(string runtime) =>
        sharedApp ??= new(runtime, [.. Settings, (FunctionApp.Option + "maxEntityOperationBatchSize", "3")]);

    public async Task InitializeAsync()
    {
        await Node.StartAsync();
        await Node.CliAsync("hub", "create", "orders");
        if (IsAzureStorage)
        {
            await azurite.StartAsync();
        }
    }

    public Task DisposeAsync() => Task.CompletedTask;

    public void Dispose()
    {
        sharedApp?.Dispose();
        azurite.Dispose();
        Node.Dispose();
    }
}

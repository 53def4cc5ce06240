namespace Outlast.DurableFunctions.Tests;

/// <summary>Apps with their own settings and their own server.</summary>
public sealed class HostingTests : IAsyncLifetime
{
    private readonly Backend backend = new();

    private OutlastNode Node => backend.Node;

    public async Task InitializeAsync()
    {
        await Node.EnableTlsAsync();
        await backend.InitializeAsync();
    }

    public Task DisposeAsync() => Task.Run(backend.Dispose);

    [Fact]
    public async Task SecuredAppSurvivesOutagesAndSkipsADeadEndpoint()
    {
        var token = await Node.CliAsync("credential", "create", "shop", "--role", "worker", "--role", "client", "--for-hub", "orders");
        var endpoints = $"https://127.0.0.1:{TestEnvironment.ReservePort()},{Node.TlsGrpcUrl}";
        Node.Kill();
        using var app = new FunctionApp(
            "dotnet",
            (FunctionApp.Option + "hubName", "Orders"),
            (FunctionApp.Option + "storageProvider__connectionName", "Cluster"),
            ("Cluster", $"Endpoint={endpoints};Token={token};CaFile={Node.CaFile}"),
            ("LogLevel", "Trace"));
        await app.Process.WaitForLineAsync("host ready");
        await app.Process.WaitForLineAsync("Check that the node is running");
        await Node.StartAsync();
        var before = await app.StartWaitingAsync("Order", 1);

        Node.Kill();
        var during = app.StartAsync("Order", 1);
        await Node.StartAsync();
        await app.FinishOrderAsync(before);
        await app.FinishOrderAsync(await during);

        Assert.Equal(0, await app.Process.WaitForExitAsync());
        Assert.DoesNotContain(token, app.Process.Log);
    }

    [Fact]
    public async Task StoppingAppReportsItsRunningActivityAndEntityOperation()
    {
        var gate = Path.Combine(Node.Root, "gate");
        using var older = new FunctionApp("dotnet", FunctionApp.ConnectedTo(Node));
        var id = await older.StartAsync("Gated", gate);
        await older.Process.WaitForLineAsync("at the gate", skip: 1);
        var exit = older.Process.WaitForExitAsync();
        await older.Process.WaitForLineAsync("finishes 2 running work items");

        using var newer = new FunctionApp("dotnet", FunctionApp.ConnectedTo(Node));
        Assert.Equal(2, await newer.RunAsync<int>("Sequence", 2));
        File.WriteAllText(gate, "");
        Assert.Equal(0, await exit);
        Assert.Equal(new[] { older.Process.Id, older.Process.Id }, await newer.OutputAsync<int[]>(id));
        Assert.DoesNotContain("at the gate", newer.Process.Log);
    }

    [Fact]
    public async Task ScalerAsksForOneHostPerConcurrencyLimit()
    {
        using var app = new FunctionApp("dotnet", FunctionApp.ConnectedTo(Node), (FunctionApp.Option + "maxConcurrentActivityFunctions", "4"));
        await app.RunAsync<int>("Sequence", 1);
        Assert.Equal(1, (int)await app.Rpc.CallAsync("scale"));
        await app.StartAsync("Backlog", 18);
        await Wait.ForAsync(() => app.Rpc.CallAsync("scale"), hosts => (int)hosts == 5);
    }

    [Fact]
    public async Task TurnOfANewerVersionPassesToTheNewerApp()
    {
        FunctionApp Release(string version) => new("dotnet", FunctionApp.ConnectedTo(Node), (FunctionApp.Option + "defaultVersion", version), ("LogLevel", "Debug"));
        using var older = Release("1.0");
        Assert.Equal(202, (await older.HttpAsync("POST", "orchestrators/Sequence/newer?version=2.0")).Status);
        // A second delivery shows that the first was handed back.
        await older.Process.WaitForLineAsync("newer: Preparing to process a [ExecutionStarted]", skip: 1);
        Assert.Equal("Pending", (await older.StatusAsync("newer")).Status);
        using var newer = Release("2.0");
        Assert.Equal(0, await newer.OutputAsync<int>("newer"));
    }
}

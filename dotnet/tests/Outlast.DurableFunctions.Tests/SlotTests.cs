namespace Outlast.DurableFunctions.Tests;

/// <summary>Slots of one function app that share <c>host.json</c> and the connection string.</summary>
public sealed class SlotTests
{
    private const string Passive = "This host is passive";

    [Fact]
    public async Task OnlyTheProductionSlotWorksBeforeAndAfterASwap()
    {
        using var backend = new Backend();
        await backend.Node.EnableTlsAsync();
        await backend.InitializeAsync();
        var node = backend.Node;
        var token = await node.CliAsync("credential", "create", "shop", "--role", "worker", "--role", "client", "--for-hub", "orders");
        FunctionApp Host(string slot) => new(
            "dotnet-isolated",
            ("WEBSITE_SITE_NAME", "shop"),
            ("WEBSITE_SLOT_NAME", slot),
            ("OutlastConnection", $"Endpoint={node.TlsGrpcUrl};Token={token};CaFile={node.CaFile}"),
            (FunctionApp.Option + "maxConcurrentOrchestratorFunctions", "1"));

        // Starting first gives the slot no work. Its client works.
        using var staging = Host("staging");
        await staging.Process.WaitForLineAsync(Passive);
        var first = await staging.StartAsync("Order", 1);
        Assert.Equal(0, (int)await staging.Rpc.CallAsync("scale"));
        using var production = Host("Production");
        await staging.FinishOrderAsync(first);
        var open = await production.StartWaitingAsync("Order", 1);

        // A swap restarts the staging host as production, which overlaps with the old one like a second instance.
        Assert.Equal(0, await staging.Process.WaitForExitAsync());
        using var swappedIn = Host("Production");
        await swappedIn.Process.WaitForLineAsync("Connected to task hub");
        await FunctionApp.RunOrdersUntilAllExecuteAsync(swappedIn, production);
        Assert.Equal(0, await production.Process.WaitForExitAsync());
        using var swappedOut = Host("staging");
        await swappedOut.Process.WaitForLineAsync(Passive);
        await swappedIn.FinishOrderAsync(open);

        Assert.All([staging, swappedOut], host => Assert.DoesNotMatch("Connected to task hub|executing", host.Process.Log));
    }
}

namespace Outlast.DurableFunctions.Tests;

/// <summary>Two copies of an app that differ only in their names and <c>OutlastConnection</c>.</summary>
public sealed class FailoverTests
{
    private const string Primary = "This app is the primary of task hub 'orders'";

    [Fact]
    public async Task StandbyTakesOverAndHandsBackWithoutLosingAnOrder()
    {
        using var sites = new TwoSites();
        await sites.StartAsync();
        using var west = AppAt(sites.West);
        await west.Process.WaitForLineAsync(Primary);
        List<string> orders = [await west.StartWaitingAsync("Order", 1)];

        // The standby serves its client and executes nothing.
        using var east = AppAt(sites.East);
        await east.Process.WaitForLineAsync(StandbyFor("west"));
        await east.FinishOrderAsync(await east.StartAsync("Order", 1));
        Assert.DoesNotContain("executing", east.Process.Log);

        // The primary app dies, while its site's node stays up.
        orders.AddRange(await StartOrdersAsync(west));
        west.Dispose();
        orders.AddRange(await StartOrdersAsync(east));
        await east.Process.WaitForLineAsync(Primary);
        await east.FinishOrderAsync(await east.StartAsync("Order", 1));

        // It returns as the standby. The cluster refuses the handover until it has seen the new worker.
        using var restarted = AppAt(sites.West);
        await restarted.Process.WaitForLineAsync(StandbyFor("east"));
        var duringHandover = StartOrdersAsync(east);
        await Wait.ForAsync(() => restarted.HttpAsync("POST", "makeprimary"), response => response.Status == 200);
        orders.AddRange(await duringHandover);
        await restarted.Process.WaitForLineAsync(Primary);
        await east.Process.WaitForLineAsync(StandbyFor("west"), skip: 1);
        await east.FinishOrderAsync(await east.StartAsync("Order", 1, "handed-back"));
        await restarted.Process.WaitForLineAsync("executing counter handed-back");
        Assert.DoesNotContain("executing order handed-back", east.Process.Log);

        // The whole site dies.
        orders.AddRange(await StartOrdersAsync(restarted));
        sites.West.Kill();
        restarted.Dispose();
        orders.AddRange(await StartOrdersAsync(east));
        await east.Process.WaitForLineAsync(Primary, skip: 1);
        await Task.WhenAll(orders.Select(east.FinishOrderAsync));
    }

    [Fact]
    public async Task BothAppsWorkWhenEverySiteOwnsTheHub()
    {
        using var sites = new TwoSites();
        await sites.StartAsync();
        await sites.West.CliAsync("lease", "ownership", "orders", "every-site");
        // With one slot each, a burst of orders exceeds whichever app the server prefers.
        using var west = AppAt(sites.West, (FunctionApp.Option + "maxConcurrentOrchestratorFunctions", "1"));
        using var east = AppAt(sites.East, (FunctionApp.Option + "maxConcurrentOrchestratorFunctions", "1"));
        await Task.WhenAll(west.Process.WaitForLineAsync(Primary), east.Process.WaitForLineAsync(Primary));
        await FunctionApp.RunOrdersUntilAllExecuteAsync(west, east);
    }

    private static FunctionApp AppAt(OutlastNode node, params (string, string)[] settings) =>
        new("dotnet-isolated", [("WEBSITE_SITE_NAME", $"shop-{node.Settings["location.site"]}"), FunctionApp.ConnectedTo(node), .. settings]);

    private static string StandbyFor(string site) => $"This app is on standby: task hub 'orders' is owned by site '{site}'";

    private static Task<string[]> StartOrdersAsync(FunctionApp app) => Task.WhenAll(Enumerable.Range(0, 10).Select(_ => app.StartAsync("Order", 1)));
}

using Newtonsoft.Json.Linq;

namespace Outlast.DurableFunctions.Tests;

/// <summary>Function apps with different names at one site.</summary>
public sealed class SiteClaimTests : IDisposable
{
    private const string Connected = "Connected to task hub";
    private const string Detached = "This host takes no more work";

    private static readonly (string, string) ShortClaim = (FunctionApp.Option + "appLeaseOptions__leaseInterval", "00:00:15");

    private readonly Backend backend = new();

    private OutlastNode Node => backend.Node;

    [Fact]
    public async Task FirstAppKeepsItsWorkAcrossARestartUntilTheSecondCallsMakePrimary()
    {
        await Node.EnableTlsAsync();
        await backend.InitializeAsync();
        var token = await Node.CliAsync("credential", "create", "shop", "--role", "worker", "--role", "client", "--for-hub", "orders");
        var connection = $"Endpoint={Node.TlsGrpcUrl};Token={token};CaFile={Node.CaFile}";
        using var first = Host("shop", connection);
        var open = await first.StartWaitingAsync("Order", 1);
        using var second = Host("shop-copy", connection);
        Assert.Contains("call makeprimary on 'shop-copy'", await second.Process.WaitForLineAsync(PassiveFor("shop")));
        await second.FinishOrderAsync(await second.StartAsync("Order", 1));

        first.Dispose();
        using var restarted = Host("Shop", connection);
        await restarted.FinishOrderAsync(await restarted.StartAsync("Order", 1));
        Assert.DoesNotContain("passive", restarted.Process.Log);
        Assert.DoesNotMatch($"{Connected}|executing", second.Process.Log);

        Assert.Equal(200, (await second.HttpAsync("POST", "makeprimary")).Status);
        await restarted.Process.WaitForLineAsync(PassiveFor("shop-copy"));
        await restarted.Process.WaitForLineAsync(Detached);
        await restarted.FinishOrderAsync(open);
        await second.Process.WaitForLineAsync($"executing order {open}");

        // A host that has detached can attach again.
        Assert.Equal(200, (await restarted.HttpAsync("POST", "makeprimary")).Status);
        await second.DrainAsync();
        await second.FinishOrderAsync(await second.StartAsync("Order", 1));
    }

    [Fact]
    public async Task SecondAppTakesOverWhenTheFirstIsGoneButNotAfterAFreeze()
    {
        await backend.InitializeAsync();
        using var first = Host("shop", $"Endpoint={Node.GrpcUrl}", ShortClaim);
        await first.Process.WaitForLineAsync(Connected);
        using var second = Host("shop-copy", $"Endpoint={Node.GrpcUrl}", ShortClaim);
        await second.Process.WaitForLineAsync(PassiveFor("shop"));

        await Node.CliAsync("hub", "freeze", "orders", "--yes");
        await first.Process.WaitForLineAsync("cannot renew its claim");
        await Wait.ForAsync(ReadHolderAsync, holder => holder is null);
        await Node.CliAsync("hub", "thaw", "orders");
        Assert.Equal("shop", await Wait.ForAsync(ReadHolderAsync, holder => holder is not null));
        var open = await second.StartWaitingAsync("Order", 1);
        Assert.DoesNotContain(Detached, first.Process.Log);
        Assert.DoesNotContain(Connected, second.Process.Log);

        first.Dispose();
        await second.FinishOrderAsync(open);
    }

    [Fact]
    public async Task AppThatStartsWhileItCannotClaimAttaches()
    {
        await backend.InitializeAsync();
        await Node.CliAsync("hub", "freeze", "orders", "--yes");
        using var app = Host("shop", $"Endpoint={Node.GrpcUrl}");
        await app.Process.WaitForLineAsync("cannot renew its claim");
        await app.Process.WaitForLineAsync(Connected);
        await Node.CliAsync("hub", "thaw", "orders");
        await app.FinishOrderAsync(await app.StartAsync("Order", 1));
    }

    [Fact]
    public async Task OtherOutlastAppIsPassiveUntilItMayStandByForAHandover()
    {
        await backend.InitializeAsync();
        using var blue = Host("shop-blue", $"Endpoint={Node.GrpcUrl};App=blue", ShortClaim);
        var open = await blue.StartWaitingAsync("Order", 1);
        using var green = Host("shop-green", $"Endpoint={Node.GrpcUrl};App=green", ShortClaim);
        await green.Process.WaitForLineAsync(PassiveFor("shop-blue"));

        await Node.CliAsync("lease", "handover", "orders", "--app", "blue");
        await Node.CliAsync("lease", "other-apps", "orders", "stand-by");
        await green.Process.WaitForLineAsync(Connected);
        await green.Process.WaitForLineAsync("is owned by app 'blue'");
        await Node.CliAsync("lease", "handover", "orders", "--app", "green");
        await blue.FinishOrderAsync(open);
        await green.Process.WaitForLineAsync($"executing order {open}");
        Assert.DoesNotContain(Detached, blue.Process.Log);
    }

    public void Dispose() => backend.Dispose();

    private static FunctionApp Host(string name, string connection, params (string, string)[] settings) =>
        new("dotnet-isolated", [("WEBSITE_SITE_NAME", name), ("OutlastConnection", connection), .. settings]);

    private static string PassiveFor(string holder) => $"The function app '{holder}' has claimed the work at this site";

    /// <summary>Reads the claim of the unnamed app at the unnamed site.</summary>
    private async Task<string?> ReadHolderAsync()
    {
        try
        {
            return (string?)JObject.Parse(await Node.CliAsync("--hub", "orders", "singleton", "show", "outlast.claim:1::", "-o", "json"))["holder"];
        }
        catch (InvalidOperationException error) when (error.Message.Contains("OL-2068"))
        {
            return null;
        }
    }
}

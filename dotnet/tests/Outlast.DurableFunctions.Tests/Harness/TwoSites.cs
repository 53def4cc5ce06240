using Newtonsoft.Json.Linq;

namespace Outlast.DurableFunctions.Tests.Harness;

/// <summary>Two sites and a witness, with the task hub <c>orders</c> owned by <c>west</c>.</summary>
public sealed class TwoSites : IDisposable
{
    private readonly OutlastNode witness = At("third");

    public OutlastNode West { get; } = At("west");

    public OutlastNode East { get; } = At("east");

    public async Task StartAsync()
    {
        witness.Settings["node.witness"] = "true";
        await West.InitClusterAsync("west-1");
        await West.StartAsync();
        await East.JoinAsync(West, "east-1");
        await witness.JoinAsync(West, "third-1");
        await WaitUntilRedundantAsync();
        await West.CliAsync("hub", "create", "orders", "--partitions", "2", "--survive", "region");
        await WaitUntilRedundantAsync();
    }

    public void Dispose()
    {
        West.Dispose();
        East.Dispose();
        witness.Dispose();
    }

    private static OutlastNode At(string site) => new() { Settings = { ["location.site"] = site, ["location.fault_domain"] = $"/{site}/a" } };

    private async Task WaitUntilRedundantAsync()
    {
        await Wait.ForAsync(() => ReadAsync("node", "list"), list => list["nodes"]?.Count(node => (string?)node["silent_since"] is null) == 3);
        await Wait.ForAsync(() => ReadAsync("cluster", "plan"), plan => plan["moves"] is { HasValues: false } && plan["hubs"]!.All(hub => (int?)hub["losses"] > 1));
    }

    private async Task<JObject> ReadAsync(params string[] command)
    {
        try
        {
            return JObject.Parse(await West.CliAsync([.. command, "-o", "json"]));
        }
        catch (InvalidOperationException error)
        {
            return new() { ["error"] = error.Message };
        }
    }
}

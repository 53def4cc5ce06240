namespace Outlast.DurableFunctions.Tests;

/// <summary>Hosts that enter drain mode while they run an activity.</summary>
public sealed class DrainTests
{
    [Fact]
    public async Task DrainingHostIsSentNoWorkAndAttachesAgainWhenItResumes()
    {
        using var backend = new Backend();
        await backend.InitializeAsync();
        var gate = Path.Combine(backend.Node.Root, "gate");
        using var draining = new FunctionApp("dotnet", [.. backend.Settings, (FunctionApp.Option + "useGracefulShutdown", "true")]);
        var gated = await draining.StartAsync("Gated", gate);
        await draining.Process.WaitForLineAsync("at the gate", skip: 1);
        await draining.DrainAsync();

        // A host that still received work would hand it back.
        using (var other = new FunctionApp("dotnet", backend.Settings))
        {
            Assert.Equal(Enumerable.Range(1, 30), await other.RunAsync<int[]>("FanOut", 30));
            Assert.DoesNotContain("at the gate", other.Process.Log);
            Assert.Equal(0, await other.Process.WaitForExitAsync());
        }
        var abandoned = (await backend.Node.MetricsAsync()).Split('\n').Where(line => line.Contains("method=\"Abandon")).ToList();
        Assert.NotEmpty(abandoned);
        Assert.All(abandoned, counter => Assert.EndsWith(" 0", counter));

        await draining.ResumeAsync();
        Assert.Equal(2, await draining.RunAsync<int>("Sequence", 2));
        File.WriteAllText(gate, "");
        Assert.Equal(new[] { draining.Process.Id, draining.Process.Id }, await draining.OutputAsync<int[]>(gated));
        Assert.Equal(2, draining.Process.Lines.Count(line => line == "at the gate"));
    }

    [Fact]
    public async Task StandbyTakesOverWhileTheDrainingPrimaryFinishesItsActivity()
    {
        using var sites = new TwoSites();
        await sites.StartAsync();
        var gate = Path.Combine(sites.West.Root, "gate");
        using var west = new FunctionApp("dotnet", FunctionApp.ConnectedTo(sites.West));
        var gated = await west.StartAsync("GatedActivity", gate);
        await west.Process.WaitForLineAsync("at the gate");
        using var east = new FunctionApp("dotnet", FunctionApp.ConnectedTo(sites.East));
        await east.Process.WaitForLineAsync("This app is on standby");

        await west.DrainAsync();
        Assert.Equal(2, await east.RunAsync<int>("Sequence", 2));
        File.WriteAllText(gate, "");
        Assert.Equal(west.Process.Id, await east.OutputAsync<int>(gated));
        Assert.DoesNotContain("at the gate", east.Process.Log);
    }
}

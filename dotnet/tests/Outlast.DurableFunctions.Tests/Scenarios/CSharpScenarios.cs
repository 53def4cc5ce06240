using Newtonsoft.Json.Linq;
using Outlast.FunctionHost.Functions;

namespace Outlast.DurableFunctions.Tests.Scenarios;

/// <summary>Features of the two C# models that the Python library lacks.</summary>
public abstract class CSharpScenarios(Backend backend, string runtime) : CommonScenarios(backend, runtime)
{
    [Fact]
    public async Task LockDefersOtherOperations()
    {
        var holder = await App.StartWaitingAsync("Locked", Id);
        await App.ClientAsync("signal", Id, "add", 100);
        Assert.Null((int?)await App.ClientAsync("counter", Id));
        await App.ApproveAsync(holder);
        Assert.Equal(41, await App.OutputAsync<int>(holder));
        await App.WaitForCounterAsync(Id, 140);
    }

    [Fact]
    public async Task TerminationReleasesLocks()
    {
        await App.ClientAsync("terminate", await App.StartWaitingAsync("Locked", Id), "cancelled");
        Assert.Equal("returned 1", await App.RunAsync<string>("Call", new Operation(Id, "add", 1)));
    }

    [Fact]
    public async Task CleaningEntityStorageKeepsALiveLock()
    {
        var holder = await App.StartWaitingAsync("Locked", Id);
        await App.ClientAsync("signal", Id, "add", 100);
        await App.ClientAsync("clean", "");
        await App.ApproveAsync(holder);
        Assert.Equal(41, await App.OutputAsync<int>(holder));
    }

    /// <summary>One turn receives events both before and after the one that makes it continue as new.</summary>
    [Fact]
    public async Task ContinueAsNewKeepsEventsInOrder()
    {
        await App.ClientAsync("suspend", await App.StartWaitingAsync("Collect", Array.Empty<int>(), Id), "batching");
        await App.WaitForStatusAsync(Id, "Suspended");
        foreach (var item in new[] { 1, 2, 0, 3, 4, 5 })
        {
            await App.ClientAsync("raise", Id, item == 0 ? "First" : "Item", item);
        }
        await App.ClientAsync("resume", Id, "batched");
        Assert.Equal(Enumerable.Range(0, 6), await App.OutputAsync<int[]>(Id));
    }

    [Fact]
    public async Task DelayedSignalsReplayAndWaitUntilDue()
    {
        Assert.Equal(2, await App.RunAsync<int>("Remind", 1, Id));
        await App.WaitForCounterAsync(Id, 1);
    }

    [Fact]
    public async Task EntitySignalsAndStartsAnOrchestration()
    {
        await App.ClientAsync("signal", Id, "relay", 2);
        await App.WaitForCounterAsync(Id, 2);
        await App.WaitUntilExistsAsync(Id);
        Assert.Equal(2, await App.OutputAsync<int>(Id));
    }

    [Fact]
    public async Task FailuresKeepTheirExceptionType()
    {
        Assert.Equal("caught System.IO.InvalidDataException: run 1 failed", await App.RunAsync<string>("Parent", new Job(Id, Failures: 1)));
        Assert.Equal("caught System.IO.InvalidDataException: counter refused", await App.RunAsync<string>("Call", new Operation(Id, "fail")));
    }

    [Fact]
    public async Task ActivityFailureKeepsItsInnerException()
    {
        Assert.Equal("caught System.TimeoutException: no reply", await App.RunAsync<string>("Parent", new Job(Id, Failures: 1, Cause: "no reply")));
        if (!Backend.IsAzureStorage)
        {
            await App.OutputAsync<string>(await App.StartAsync("Retry", new Job(FunctionApp.NewId(), Failures: 1, Cause: "no reply"), Id), "Failed");
            var history = JObject.Parse(await Node.CliAsync("instance", "history", Id, "--hub", "orders", "-o", "json"));
            var cause = history.SelectToken("events[?(@.kind == 'TaskFailed')].failure.cause");
            Assert.Equal(("System.TimeoutException", "no reply"), ((string?)cause?["type"], (string?)cause?["message"]));
        }
    }

    [Fact]
    public async Task NonDeterminismHoldsTheInstance()
    {
        await App.StartAsync("Changing", 1, Id);
        if (Backend.IsAzureStorage)
        {
            Assert.Contains("Non-Deterministic", await App.OutputAsync<string>(Id, "Failed"));
            return;
        }
        var held = await Wait.ForAsync(
            () => Node.CliAsync("instance", "show", Id, "--hub", "orders", "-o", "json"), shown => shown.Contains("OL-3040", StringComparison.Ordinal));
        Assert.Contains("NonDeterministicOrchestrationException", held);
        await Node.CliAsync("instance", "terminate", Id, "--hub", "orders", "--yes");
    }
}

public sealed class InProcessScenarios(Backend backend) : CSharpScenarios(backend, "dotnet")
{
    [Fact]
    public async Task FireAndForgetChildDoesNotReportBack()
    {
        var parent = await App.StartAsync("Launch", Id);
        await App.WaitUntilExistsAsync(Id);
        Assert.Equal(1, await App.OutputAsync<int>(Id));
        await App.ApproveAsync(parent);
        Assert.Equal(40, await App.OutputAsync<int>(parent));
        Assert.DoesNotContain("SubOrchestrationInstanceCompleted", (await App.ClientAsync("history", parent)).Values<string>());
    }
}

public sealed class IsolatedScenarios(Backend backend) : CSharpScenarios(backend, "dotnet-isolated")
{
    /// <summary>The isolated worker splits timers itself, with any provider.</summary>
    protected override int FirstTimerDays => 3;

    [Fact]
    public async Task ClientWaitsAndStreamsTheHistory()
    {
        await App.ClientAsync("wait", await App.StartAsync("Sequence", 1, Id));
        Assert.Equal(
            [
                "OrchestratorStarted", "ExecutionStarted", "TaskScheduled", "OrchestratorCompleted",
                "OrchestratorStarted", "TaskCompleted", "ExecutionCompleted", "OrchestratorCompleted",
            ],
            (await App.ClientAsync("history", Id)).Values<string>());
    }
}

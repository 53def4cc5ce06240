using Newtonsoft.Json.Linq;
using Outlast.FunctionHost.Functions;

namespace Outlast.DurableFunctions.Tests.Scenarios;

/// <summary>What every language can do. Each subclass runs these with its own functions and client.</summary>
public abstract class CommonScenarios(Backend backend, string runtime) : IClassFixture<Backend>
{
    protected FunctionApp App { get; } = backend.SharedApp(runtime);

    protected OutlastNode Node => backend.Node;

    /// <summary>Unique to the test.</summary>
    protected string Id { get; } = FunctionApp.NewId();

    /// <summary>The length of the first timer that a wait of 30 days creates.</summary>
    protected virtual int FirstTimerDays => 30;

    [Fact]
    public async Task OrderUsesAnActivityTimerEventAndEntity()
    {
        await App.FinishOrderAsync(await App.StartWaitingAsync("Order", 1, Id));
        Assert.Null((await App.StatusAsync(Id)).CustomStatus);
        await App.WaitForCounterAsync(Id, 42);
    }

    [Fact]
    public async Task FanOutKeepsResultsInOrder() => Assert.Equal(Enumerable.Range(1, 30), await App.RunAsync<int[]>("FanOut", 30));

    [Fact]
    public async Task FunctionNamesIgnoreCase() => Assert.Equal(2, await App.RunAsync<int>("sEQUENCE", 2));

    [Fact]
    public async Task TimesAndGuidsAreStableOnReplay() => Assert.True(await App.RunAsync<bool>("Replay", 1));

    [Fact]
    public async Task HistoryAboveTheStreamingThresholdReplays() => Assert.True(await App.RunAsync<bool>("Replay", 400_000));

    [Fact]
    public async Task LongTimerIsNotSplitByTheProvider()
    {
        await App.ApproveAsync(await App.StartWaitingAsync("Expense", 30, Id));
        Assert.Equal(40, await App.OutputAsync<int>(Id));
        var timer = Assert.Single(await HistoryAsync(), recorded => (string?)recorded["EventType"] == "TimerCreated");
        Assert.Equal(FirstTimerDays, Math.Round(((DateTime)timer["FireAt"]! - (DateTime)timer["Timestamp"]!).TotalDays));
    }

    [Fact]
    public async Task RetryPolicyRepeatsAFailedActivity() => Assert.Equal(3, await App.RunAsync<int>("Retry", new Job(Id, Failures: 2, Runs: 3)));

    [Fact]
    public async Task ParentReceivesItsChildsResult() => Assert.Equal("returned 1", await App.RunAsync<string>("Parent", new Job(Id)));

    [Fact]
    public async Task ParentReceivesItsChildsFailure() =>
        Assert.Matches("(?s)^caught .*run 1 failed", await App.RunAsync<string>("Parent", new Job(Id, Failures: 1)));

    /// <summary>All seven executions send a signal. Three await an activity, and the others continue at once.</summary>
    [Fact]
    public async Task ContinueAsNewRepeatsNoAction()
    {
        Assert.Equal(3, await App.RunAsync<int>("Loop", new Job(Id, Runs: 7), Id));
        await App.WaitForCounterAsync(Id, 7);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    public async Task RewindRepeatsTheLastFailedAttempt(int attempts)
    {
        await App.StartAsync("Retry", new Job(Id, Failures: attempts, Runs: attempts), Id);
        Assert.Contains($"run {attempts} failed", await App.OutputAsync<string>(Id, "Failed"));
        await App.ClientAsync("rewind", Id, "fixed");
        await App.WaitForStatusAsync(Id, "Completed");
        Assert.Equal(attempts + 1, await App.OutputAsync<int>(Id));
    }

    [Fact]
    public async Task RewindReachesAFailedChildAndKeepsAnEntityCall()
    {
        await App.OutputAsync<string>(await App.StartAsync("Forward", new Job(Id, Failures: 1), Id), "Failed");
        await App.ClientAsync("rewind", Id, "fixed");
        await App.WaitForStatusAsync(Id, "Completed");
        Assert.Equal(12, await App.OutputAsync<int>(Id));
    }

    [Fact]
    public async Task SuspendedInstanceKeepsEventsUntilResumed()
    {
        await App.ClientAsync("suspend", await App.StartWaitingAsync("Order", 1, Id), "audit");
        await App.WaitForStatusAsync(Id, "Suspended");
        await App.ApproveAsync(Id);
        Assert.Equal("Suspended", (await App.StatusAsync(Id)).Status);
        await App.ClientAsync("resume", Id, "done");
        Assert.Equal(42, await App.OutputAsync<int>(Id));
    }

    [Fact]
    public async Task TerminationRecordsItsReason()
    {
        await App.ClientAsync("terminate", await App.StartWaitingAsync("Order", 1, Id), "cancelled");
        Assert.Contains("cancelled", await App.OutputAsync<string>(Id, "Terminated"));
    }

    [Fact]
    public async Task StartReplacesOnlyAFinishedInstance()
    {
        await App.StartWaitingAsync("Order", 1, Id);
        await Assert.ThrowsAsync<InvalidOperationException>(() => App.StartAsync("Sequence", 1, Id));
        await App.FinishOrderAsync(Id);
        Assert.Equal(1, await App.RunAsync<int>("Sequence", 1, Id));
    }

    [Fact]
    public async Task EventForAnUnknownInstanceIsRejected() => await Assert.ThrowsAsync<InvalidOperationException>(() => App.ApproveAsync(Id));

    [Fact]
    public async Task QueriesFilterAndPage()
    {
        string[] ids = [$"{Id}-0", $"{Id}-1", $"{Id}-2"];
        await Task.WhenAll(ids.Select(id => App.StartWaitingAsync("Order", 1, id)));
        await App.FinishOrderAsync(ids[0]);
        Assert.Equal(ids[1..], (await App.ClientAsync("running", "")).Values<string>().Intersect(ids).Order());

        var path = $"instances?instanceIdPrefix={Id}&top=2";
        var first = await App.HttpAsync("GET", path);
        var second = await App.HttpAsync("GET", path, first.Next);
        Assert.Equal(ids, first.Body.Concat(second.Body).Select(instance => (string?)instance["instanceId"]).Order());
    }

    [Fact]
    public async Task PurgeRemovesAnInstance()
    {
        await App.RunAsync<int>("Sequence", 1, Id);
        Assert.Equal(1, (int)await App.ClientAsync("purge", Id));
        Assert.Equal(404, (await App.HttpAsync("GET", $"instances/{Id}")).Status);
    }

    [Fact]
    public async Task PurgeSkipsARunningInstance()
    {
        await App.StartWaitingAsync("Order", 1, Id);
        Assert.Equal(404, (await PurgeAsync("Running")).Status);
        await App.FinishOrderAsync(Id);
    }

    [Fact]
    public async Task PurgeByFilterRemovesOnlyMatches()
    {
        var failed = await App.StartAsync("Retry", new Job(Id, Failures: 1));
        await App.WaitForStatusAsync(failed, "Failed");
        await App.RunAsync<int>("Sequence", 1, Id);
        await PurgeAsync("Failed");
        Assert.Equal(404, (await App.HttpAsync("GET", $"instances/{failed}")).Status);
        Assert.Equal(1, await App.OutputAsync<int>(Id));
    }

    [Fact]
    public async Task StatusShowsTheHistory()
    {
        await App.RunAsync<int>("Sequence", 1, Id);
        Assert.Equal(
            ["ExecutionStarted Sequence ", "TaskCompleted Increment 1", "ExecutionCompleted  1"],
            (await HistoryAsync()).Select(recorded => $"{recorded["EventType"]} {recorded["FunctionName"]} {recorded["Result"]}"));
    }

    [Fact]
    public async Task HttpRestartWaitsForTheResultOrItsTimeout()
    {
        await App.RunAsync<int>("Sequence", 2, Id);
        var finished = await App.HttpAsync("POST", $"instances/{Id}/restart?timeout=100&pollingInterval=1");
        Assert.Equal((200, 2), (finished.Status, (int)finished.Body));
        var waiting = await App.StartWaitingAsync("Order", 1);
        Assert.Equal(202, (await App.HttpAsync("POST", $"instances/{waiting}/restart?timeout=0.1&pollingInterval=0.1")).Status);
    }

    [Fact]
    public async Task EntityIsSignalledListedAndDeleted()
    {
        await Task.WhenAll(Enumerable.Range(1, 20).Select(amount => App.ClientAsync("signal", Id, "add", amount)));
        await App.WaitForCounterAsync(Id, 210);
        var listed = await App.HttpAsync("GET", "entities/counter?fetchState=true");
        Assert.Equal(210, (int)Assert.Single(listed.Body, entity => (string?)entity["entityId"]!["key"] == Id)["state"]!);
        await App.ClientAsync("signal", Id, "delete", 1);
        await App.WaitForCounterAsync(Id, null);
    }

    [Fact]
    public async Task EntityIsNotAnInstance()
    {
        await App.ClientAsync("signal", Id, "add", 1);
        await App.WaitForCounterAsync(Id, 1);
        Assert.Equal(404, (await App.HttpAsync("GET", $"instances/@counter@{Id}")).Status);
    }

    [Fact]
    public async Task FailedEntityOperationReachesItsCallerAndKeepsTheState()
    {
        Assert.Equal("returned 1", await App.RunAsync<string>("Call", new Operation(Id, "add", 1)));
        Assert.Matches("^caught .*counter refused", await App.RunAsync<string>("Call", new Operation(Id, "fail", 1)));
        Assert.Equal("returned 3", await App.RunAsync<string>("Call", new Operation(Id, "add", 2)));
    }

    [Fact]
    public async Task DurableHttpCallReturnsTheResponse() => Assert.Equal(200, await App.RunAsync<int>("Fetch", $"{Node.HttpUrl}/healthz"));

    private Task<HttpResult> PurgeAsync(string status) =>
        App.HttpAsync("DELETE", $"instances?createdTimeFrom=2020-01-01&createdTimeTo=2200-01-01&runtimeStatus={status}");

    private async Task<JToken> HistoryAsync() =>
        (await App.HttpAsync("GET", $"instances/{Id}?showHistory=true&showHistoryOutput=true")).Body["historyEvents"]!;
}

public sealed class PythonScenarios(Backend backend) : CommonScenarios(backend, "python");

public sealed class JavaScriptScenarios(Backend backend) : CommonScenarios(backend, "node");

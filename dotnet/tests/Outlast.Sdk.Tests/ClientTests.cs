namespace Outlast.Sdk.Tests;

public sealed class ClientTests : SdkTest
{
    public ClientTests()
    {
        Orchestration("Echo", (TaskOrchestrationContext _, int number) => Task.FromResult(number));
        Orchestration("Nest", (TaskOrchestrationContext context, int depth) => depth == 0
            ? context.WaitForExternalEvent<int>("finish")
            : context.CallSubOrchestratorAsync<int>("Nest", depth - 1, new TaskOptions().WithInstanceId($"level-{depth - 1}")));
    }

    [Fact]
    public async Task ScheduledStartKeepsItsTagsAndIsNotEarly()
    {
        Orchestration("Clock", context => Task.FromResult(context.CurrentUtcDateTime));
        await StartWorkerAsync();
        var due = DateTimeOffset.FromUnixTimeMilliseconds(DateTimeOffset.UtcNow.ToUnixTimeMilliseconds() + 500);
        var options = new StartOrchestrationOptions("later", due) { Tags = new Dictionary<string, string> { ["team"] = "pay" } };
        var instance = await EndsAsync(await Client.ScheduleNewOrchestrationInstanceAsync("Clock", null, options), Completed);
        Assert.True(instance.ReadOutputAs<DateTime>() >= due.UtcDateTime);
        Assert.Equal("pay", instance.Tags["team"]);
    }

    [Fact]
    public async Task IdIsReusedOnlyIfTheStartAllowsIt()
    {
        var reuse = new StartOrchestrationOptions("a").WithDedupeStatuses(Pending, Running, Suspended);
        await StartAsync("Echo", 1, "a");
        await AssertInUseAsync(() => Client.ScheduleNewOrchestrationInstanceAsync("Echo", 2, reuse));
        await StartWorkerAsync();
        Assert.Equal(1, await OutputAsync<int>("a"));
        await AssertInUseAsync(() => StartAsync("Echo", 3, "a"));
        Assert.Equal(4, await OutputAsync<int>(await Client.ScheduleNewOrchestrationInstanceAsync("Echo", 4, reuse)));

        static Task AssertInUseAsync(Func<Task> start) =>
            Assert.ThrowsAsync<DurableTask.Core.Exceptions.OrchestrationAlreadyExistsException>(start);
    }

    [Fact]
    public async Task InvalidStartsAreRefused()
    {
        await Assert.ThrowsAsync<ArgumentException>(() => StartAsync("Echo", 1, new string('x', 5_000)));
        await Assert.ThrowsAsync<ArgumentException>(() => StartAsync("Echo", new string('x', 11 << 20)));
        Assert.Empty(await IdsAsync(new()));
    }

    [Fact]
    public async Task UnknownInstanceIsReportedAsMissing()
    {
        Assert.Null(await Client.GetInstanceAsync("unknown"));
        Assert.Equal(0, (await Client.PurgeInstanceAsync("unknown")).PurgedInstanceCount);
        await Assert.ThrowsAsync<ArgumentException>(() => Client.RestartAsync("unknown"));
        await Assert.ThrowsAsync<ArgumentException>(() => Client.RewindInstanceAsync("unknown", "fixed"));
        await Assert.ThrowsAsync<ArgumentException>(() => Client.GetOrchestrationHistoryAsync("unknown"));
    }

    [Fact]
    public async Task TerminationNeedsNoWorker()
    {
        var id = await StartAsync("Echo", 1);
        await Client.TerminateInstanceAsync(id, "enough");
        Assert.Equal("enough", (await EndsAsync(id, Terminated)).ReadOutputAs<string>());
    }

    [Fact]
    public async Task RecursiveTerminationEndsAllDescendants()
    {
        await StartThreeLevelsAsync();
        await Client.TerminateInstanceAsync("level-2", new TerminateInstanceOptions("enough", Recursive: true));
        await Task.WhenAll(Enumerable.Range(0, 3).Select(depth => EndsAsync($"level-{depth}", Terminated)));
    }

    [Fact]
    public async Task ChildrenOutliveAPlainTerminationAndAreNotPurgedWhileRunning()
    {
        await StartThreeLevelsAsync();
        await Client.TerminateInstanceAsync("level-2", new TerminateInstanceOptions(Recursive: false));
        await EndsAsync("level-2", Terminated);
        Assert.Equal(1, (await Client.PurgeInstanceAsync("level-2", new PurgeInstanceOptions(true))).PurgedInstanceCount);
        Assert.Equal(Running, await StatusAsync("level-1"));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task RecursivePurgeCountsEachDescendantOnce(bool byFilter)
    {
        await StartThreeLevelsAsync();
        await Client.RaiseEventAsync("level-0", "finish", 1);
        await EndsAsync("level-2", Completed);
        var recursive = new PurgeInstanceOptions(true);
        var result = byFilter
            ? await Client.PurgeAllInstancesAsync(new(Statuses: [Completed]), recursive)
            : await Client.PurgeInstanceAsync("level-2", recursive);
        Assert.Equal(3, result.PurgedInstanceCount);
        await Wait.ForAsync(() => IdsAsync(new()), ids => ids.Count == 0);
    }

    [Fact]
    public async Task CommandLineCountsTheChildrenOfAWideFanOut()
    {
        Orchestration("Wide", context => Task.WhenAll(Enumerable.Range(0, 40).Select(n => context.CallSubOrchestratorAsync<int>("Echo", n))));
        await StartWorkerAsync();
        await EndsAsync(await StartAsync("Wide", id: "wide"), Completed);
        Assert.Matches(@"""purged"": ?41\b", await Node.CliAsync("instance", "purge", "wide", "--recursive", "--yes", "-o", "json"));
    }

    [Fact]
    public async Task PurgeSparesUnfinishedInstancesAndFreesTheId()
    {
        await StartWorkerAsync();
        await StartAsync("Nest", 0, "open");
        await EndsAsync(await StartAsync("Echo", 1, "done"), Completed);
        Assert.Equal(1, (await Client.PurgeAllInstancesAsync(new(CreatedFrom: DateTimeOffset.UnixEpoch))).PurgedInstanceCount);
        Assert.Equal(["open"], await IdsAsync(new()));
        Assert.Equal(2, await OutputAsync<int>(await StartAsync("Echo", 2, "done")));
    }

    [Fact]
    public async Task QueriesFindEveryMatchOnce()
    {
        await StartWorkerAsync();
        var ids = await Task.WhenAll(Enumerable.Range(10, 25).Select(n => StartAsync("Echo", n, $"order-{n}")));
        await Task.WhenAll(ids.Select(id => EndsAsync(id, Completed)));
        await StartedAsync(await StartAsync("Nest", 0, "open"));
        Assert.Equal(ids, await IdsAsync(new(InstanceIdPrefix: "order-", PageSize: 4)));
        Assert.Equal(["open"], await IdsAsync(new(Statuses: [Running])));
        Assert.Empty(await IdsAsync(new(CreatedFrom: DateTimeOffset.UtcNow.AddDays(1))));
        Assert.Equal(ids, (await Client.ListInstanceIdsAsync([Completed])).Values.Order());
    }

    [Fact]
    public async Task RestartKeepsTheInputAndReusesOnlyAFinishedId()
    {
        var id = await StartAsync("Echo", 7);
        await Assert.ThrowsAsync<InvalidOperationException>(() => Client.RestartAsync(id));
        var copy = await Client.RestartAsync(id, restartWithNewInstanceId: true);
        Assert.NotEqual(id, copy);
        await Client.TerminateInstanceAsync(id);
        Assert.Equal(id, await Client.RestartAsync(id));
        await StartWorkerAsync();
        Assert.Equal((7, 7), (await OutputAsync<int>(id), await OutputAsync<int>(copy)));
    }

    private async Task StartThreeLevelsAsync()
    {
        await StartWorkerAsync();
        await StartAsync("Nest", 2, "level-2");
        await StartedAsync("level-0");
    }

    private async Task<List<string>> IdsAsync(OrchestrationQuery query) =>
        await Client.GetAllInstancesAsync(query).Select(instance => instance.InstanceId).Order().ToListAsync();
}

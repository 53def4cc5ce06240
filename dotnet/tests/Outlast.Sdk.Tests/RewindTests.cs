using System.Collections.Concurrent;
using DurableTask.Core.History;

namespace Outlast.Sdk.Tests;

public sealed class RewindTests : SdkTest
{
    private readonly ConcurrentQueue<string> runs = new();
    private volatile bool isBroken = true;

    public RewindTests()
    {
        Activity("Step", (string name) =>
        {
            runs.Enqueue(name);
            return isBroken && name.StartsWith("bad", StringComparison.Ordinal) ? throw new IOException($"{name} is down") : name;
        });
        Orchestration("Child", context => StepAsync(context, "bad"));
    }

    [Theory]
    [InlineData(null)]
    [InlineData(1)]
    [InlineData(3)]
    public async Task OnlyTheLastAttemptRunsAgain(int? attempts)
    {
        var id = await FailAsync(async context =>
            await StepAsync(context, "a") + await StepAsync(context, "bad", attempts) + await StepAsync(context, "z"));
        await Client.RewindInstanceAsync(id, "too early");
        await FailureAsync(id);
        Assert.Equal("abadz", await RepairAsync(id));
        Assert.Equal(["bad", "z"], runs);
        await Assert.ThrowsAsync<InvalidOperationException>(() => Client.RewindInstanceAsync(id, "not failed"));
    }

    [Theory]
    [InlineData(null)]
    [InlineData(1)]
    public async Task FanOutKeepsWhatSucceeded(int? attempts)
    {
        var id = await FailAsync(async context =>
            string.Concat(await Task.WhenAll(new[] { "bad1", "a", "bad2" }.Select(name => StepAsync(context, name, attempts)))));
        Assert.Equal("bad1abad2", await RepairAsync(id));
        Assert.Equal(["bad1", "bad2"], runs.Order());
    }

    [Fact]
    public async Task BranchThatAdvancedAfterTheLastRetryIsKept()
    {
        Orchestration("Order", async context =>
        {
            var failing = StepAsync(context, "bad", 2);
            await context.WaitForExternalEvent<int>("advance");
            return await StepAsync(context, "a") + await failing;
        });
        await StartWorkerAsync();
        var id = await StartAsync("Order");
        await HistoryHasAsync<TimerFiredEvent>(id, 2);
        await Client.RaiseEventAsync(id, "advance", 0);
        await FailureAsync(id);
        Assert.Equal("abad", await RepairAsync(id));
        Assert.Equal(["bad"], runs);
    }

    [Fact]
    public async Task CaughtFailureIsKept()
    {
        var id = await FailAsync(async context =>
        {
            try
            {
                return await StepAsync(context, "bad", 2);
            }
            catch (TaskFailedException)
            {
                return await StepAsync(context, "bad fallback", 2);
            }
        });
        Assert.Equal("bad fallback", await RepairAsync(id));
        Assert.Equal(["bad fallback"], runs);
    }

    [Theory]
    [InlineData(false, false)]
    [InlineData(false, true)]
    [InlineData(true, false)]
    public async Task ChildIsRewoundOrCreatedAgain(bool isRetried, bool isPurged)
    {
        var options = (isRetried ? Attempts(2) : new TaskOptions()).WithInstanceId("child");
        var id = await FailAsync(context => context.CallSubOrchestratorAsync<string>("Child", options));
        if (isPurged)
        {
            await Client.PurgeInstanceAsync("child");
            await Assert.ThrowsAsync<InvalidOperationException>(() => RepairAsync(id));
            await Node.CliAsync("instance", "rewind", id, "--allow-repeats");
        }
        Assert.Equal("bad", isPurged ? await OutputAsync<string>(id) : await RepairAsync(id));
        Assert.Equal(["bad"], runs);
    }

    [Theory]
    [InlineData("hold")]
    [InlineData("fail")]
    public async Task NonDeterministicReleaseRunsNothingAndCanBeUndone(string policy)
    {
        await Node.CliAsync("hub", "limit", "default", "--on-nondeterminism", policy);
        isBroken = false;
        Orchestration("Order", async context =>
        {
            if (isBroken)
            {
                await Task.WhenAll(context.CreateTimer(TimeSpan.FromDays(1), default), StepAsync(context, "new"));
            }
            await StepAsync(context, "a");
            context.SetCustomStatus("waiting");
            return await context.WaitForExternalEvent<string>("finish");
        });
        await StartWorkerAsync();
        var id = await StartAsync("Order");
        await CustomStatusAsync(id, "waiting");
        isBroken = true;
        await Client.RaiseEventAsync(id, "finish", "done");
        await Wait.ForAsync(
            () => Node.CliAsync("instance", "show", id), shown => shown.Contains("NonDeterministicOrchestrationException", StringComparison.Ordinal));
        Assert.Equal(policy == "hold" ? Running : Failed, await StatusAsync(id));
        Assert.Single((await Client.GetOrchestrationHistoryAsync(id)).OfType<TaskScheduledEvent>());
        isBroken = false;
        Assert.Equal("done", policy == "hold" ? await OutputAsync<string>(id) : await RepairAsync(id));
    }

    private static Task<string> StepAsync(TaskOrchestrationContext context, string name, int? attempts = null) =>
        context.CallActivityAsync<string>("Step", name, attempts is { } count ? Attempts(count) : null);

    private async Task<string> FailAsync(Func<TaskOrchestrationContext, Task<string>> orchestration)
    {
        Orchestration("Order", orchestration);
        await StartWorkerAsync();
        var id = await StartAsync("Order");
        await FailureAsync(id);
        return id;
    }

    private async Task<string?> RepairAsync(string id)
    {
        isBroken = false;
        runs.Clear();
        await Client.RewindInstanceAsync(id, "repaired");
        return await OutputAsync<string>(id);
    }
}

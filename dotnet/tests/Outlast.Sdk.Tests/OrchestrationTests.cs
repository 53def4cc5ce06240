namespace Outlast.Sdk.Tests;

public sealed class OrchestrationTests : SdkTest
{
    public OrchestrationTests()
    {
        Activity("Double", (int number) => 2 * number);
        Activity("Echo", (string? text) => text);
        Orchestration("Relay", (TaskOrchestrationContext context, string? text) => context.CallActivityAsync<string?>("Echo", text));
    }

    [Fact]
    public async Task SequenceCompletesAndItsHistoryListsEachStep()
    {
        Orchestration("Sequence", async context =>
            await context.CallActivityAsync<int>("Double", await context.CallActivityAsync<int>("Double", 3)));
        await StartWorkerAsync();
        var id = await StartAsync("Sequence");
        Assert.Equal(12, await OutputAsync<int>(id));
        var history = (await Client.GetOrchestrationHistoryAsync(id)).Select(step => step.EventType.ToString());
        Assert.Equal(
            ["ExecutionStarted", "TaskScheduled", "TaskCompleted", "TaskScheduled", "TaskCompleted", "ExecutionCompleted"],
            history.Where(type => type != "OrchestratorStarted"));
    }

    [Fact]
    public async Task AbsentEmptyAndLargeValuesArriveUnchanged()
    {
        await StartWorkerAsync();
        foreach (var text in new[] { null, "", "größe 𝄞", new string('x', 1 << 20) })
        {
            Assert.Equal(text, await RunAsync<string>("Relay", text));
        }
    }

    [Fact]
    public async Task FanOutReturnsEachResultToItsTask()
    {
        var numbers = Enumerable.Range(0, 200);
        Orchestration("FanOut", context => Task.WhenAll(numbers.Select(n => context.CallActivityAsync<int>("Double", n))));
        await StartWorkerAsync();
        Assert.Equal(numbers.Select(n => 2 * n), await RunAsync<int[]>("FanOut"));
    }

    [Fact]
    public async Task TurnThatExceedsOneMessageIsAcceptedInChunks()
    {
        Activity("Measure", (string text) => text.Length);
        Orchestration("Large", context =>
            Task.WhenAll("abcdef".Select(letter => context.CallActivityAsync<int>("Measure", new string(letter, 900_000)))));
        await StartWorkerAsync();
        Assert.Equal(Enumerable.Repeat(900_000, 6), await RunAsync<int[]>("Large"));
    }

    [Fact]
    public async Task TimersFireInOrderAndNeverEarly()
    {
        Orchestration("Timers", async context =>
        {
            var fired = new List<int>();
            await Task.WhenAll(new[] { 300, -60_000, 100 }.Select(async delay =>
            {
                var due = context.CurrentUtcDateTime.AddMilliseconds(delay);
                await context.CreateTimer(due, default);
                Assert.True(context.CurrentUtcDateTime >= due);
                fired.Add(delay);
            }));
            return fired;
        });
        await StartWorkerAsync();
        Assert.Equal([-60_000, 100, 300], await RunAsync<List<int>>("Timers"));
    }

    [Fact]
    public async Task GuidsAndTimesAreTheSameOnReplay()
    {
        Orchestration("Stamps", async context =>
        {
            var stamps = new HashSet<string>();
            for (var step = 0; step < 3; step++)
            {
                var stamp = $"{context.NewGuid()} {context.CurrentUtcDateTime:O}";
                stamps.UnionWith([stamp, await context.CallActivityAsync<string>("Echo", stamp)]);
            }
            return stamps.Count;
        });
        await StartWorkerAsync();
        Assert.Equal(3, await RunAsync<int>("Stamps"));
    }

    [Fact]
    public async Task SubOrchestrationKnowsItsParent()
    {
        Orchestration("Child", context => Task.FromResult($"{context.Parent?.Name} {context.Parent?.InstanceId}"));
        Orchestration("Parent", context => context.CallSubOrchestratorAsync<string>("Child"));
        await StartWorkerAsync();
        Assert.Equal("Parent p", await OutputAsync<string>(await StartAsync("Parent", id: "p")));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task StepIsRetriedUntilItSucceeds(bool isChild)
    {
        var attempts = 0;
        Activity("Flaky", (int _) => ++attempts < 3 ? throw new IOException("not yet") : attempts);
        Orchestration("Child", context => context.CallActivityAsync<int>("Flaky", 0));
        Orchestration("Retry", context => isChild
            ? context.CallSubOrchestratorAsync<int>("Child", Attempts(5).WithInstanceId("child"))
            : context.CallActivityAsync<int>("Flaky", 0, Attempts(5)));
        await StartWorkerAsync();
        Assert.Equal(3, await RunAsync<int>("Retry"));
    }

    [Fact]
    public async Task FailureKeepsItsTypeAndMessageThroughAChild()
    {
        Activity("Throw", int (string message) => throw new IOException(message));
        Orchestration("Child", context => context.CallActivityAsync<int>("Throw", "disk full"));
        Orchestration("Parent", context => context.CallSubOrchestratorAsync<int>("Child"));
        await StartWorkerAsync();
        var cause = await FailureAsync(await StartAsync("Parent"));
        while (cause.InnerFailure is { } inner)
        {
            cause = inner;
        }
        Assert.Equal(("System.IO.IOException", "disk full"), (cause.ErrorType, cause.ErrorMessage));
    }
}

namespace Outlast.Sdk.Tests;

public sealed class WorkerTests : SdkTest
{
    [Fact]
    public async Task UnregisteredTasksWaitForAWorkerThatHasThem()
    {
        Orchestration("Known", context => context.CallActivityAsync<int>("Added", 1));
        await StartWorkerAsync();
        var (lacksActivity, lacksOrchestration) = (await StartAsync("Known"), await StartAsync("Unknown"));
        await Wait.ForAsync(() => Task.FromResult(Node.Log), log => log.Contains("Added") && log.Contains("Unknown"));
        Activity("Added", (int number) => number);
        Orchestration("Unknown", _ => Task.FromResult(2));
        await StartWorkerAsync();
        Assert.Equal((1, 2), (await OutputAsync<int>(lacksActivity), await OutputAsync<int>(lacksOrchestration)));
    }

    [Fact]
    public async Task AnotherWorkerTakesOverARunningActivity()
    {
        var (runs, stalled) = (0, new TaskCompletionSource<int>());
        Activity("Work", (int number) => Interlocked.Increment(ref runs) == 1 ? stalled.Task : Task.FromResult(number));
        Orchestration("Order", context => context.CallActivityAsync<int>("Work", 7));
        var channel = Connect(Node.GrpcUrl);
        await StartWorkerAsync(worker => worker.UseGrpc(channel));
        var id = await StartAsync("Order");
        await Wait.UntilAsync(() => runs == 1);
        channel.Dispose();
        await StartWorkerAsync();
        Assert.Equal(7, await OutputAsync<int>(id));
        stalled.SetResult(0);
    }

    [Fact]
    public async Task WorkerContinuesAfterAServerCrashWithoutRepeatingRecordedSteps()
    {
        var runs = 0;
        Activity("Count", (int _) => Interlocked.Increment(ref runs));
        Orchestration("Order", async context =>
        {
            await context.CallActivityAsync("Count", 0);
            context.SetCustomStatus("halfway");
            return await context.CallActivityAsync<int>("Count", await context.WaitForExternalEvent<int>("continue"));
        });
        await StartWorkerAsync();
        var id = await StartAsync("Order");
        await CustomStatusAsync(id, "halfway");
        Node.Kill();
        await Node.StartAsync();
        Client = NewClient(Connect(Node.GrpcUrl));
        await Client.RaiseEventAsync(id, "continue", 0);
        Assert.Equal(2, await OutputAsync<int>(id));
    }
}

namespace Outlast.Sdk.Tests;

public sealed class EventTests : SdkTest
{
    public EventTests() => Orchestration("Collect", (TaskOrchestrationContext context, int count) => CollectAsync(context, count));

    [Fact]
    public async Task EventsWaitForTheOrchestrationInOrder()
    {
        var id = await StartAsync("Collect", 3);
        await RaiseAsync(id, 1, 2, 3);
        await StartWorkerAsync();
        Assert.Equal("123", await OutputAsync<string>(id));
    }

    [Fact]
    public async Task EventRacesATimer()
    {
        Orchestration("Race", async (TaskOrchestrationContext context, TimeSpan timeout) =>
        {
            try
            {
                return await context.WaitForExternalEvent<int>("item", timeout);
            }
            catch (OperationCanceledException)
            {
                return -1;
            }
        });
        await StartWorkerAsync();
        Assert.Equal(-1, await RunAsync<int>("Race", TimeSpan.FromMilliseconds(10)));
        var id = await StartAsync("Race", TimeSpan.FromDays(30));
        await StartedAsync(id);
        await RaiseAsync(id, 7);
        Assert.Equal(7, await OutputAsync<int>(id));
    }

    [Fact]
    public async Task EventsAreHeldWhileSuspended()
    {
        await StartWorkerAsync();
        var id = await StartAsync("Collect", 2);
        await StartedAsync(id);
        await Client.SuspendInstanceAsync(id, "maintenance");
        await RaiseAsync(id, 1, 2);
        await RunAsync<string>("Collect", 0);
        Assert.Equal(Suspended, await StatusAsync(id));
        await Client.ResumeInstanceAsync(id, "done");
        Assert.Equal("12", await OutputAsync<string>(id));
    }

    [Fact]
    public async Task OrchestrationSendsEventsToOthersAndItself()
    {
        Orchestration("Send", (TaskOrchestrationContext context, string other) =>
        {
            context.SendEvent(other, "item", 1);
            context.SendEvent(context.InstanceId, "item", 2);
            return CollectAsync(context, 1);
        });
        await StartWorkerAsync();
        var other = await StartAsync("Collect", 1);
        Assert.Equal("2", await RunAsync<string>("Send", other));
        Assert.Equal("1", await OutputAsync<string>(other));
    }

    [Fact]
    public async Task PreservedEventsPrecedeOneRaisedDuringContinueAsNew()
    {
        using SemaphoreSlim inTurn = new(0), raised = new(0);
        Orchestration("Queue", async (TaskOrchestrationContext context, bool isFirst) =>
        {
            if (!isFirst)
            {
                return await CollectAsync(context, 3);
            }
            await context.WaitForExternalEvent<int>("continue");
            inTurn.Release();
            Assert.True(raised.Wait(Wait.Limit));
            context.ContinueAsNew(false, preserveUnprocessedEvents: true);
            return "";
        });
        var id = await StartAsync("Queue", true);
        await RaiseAsync(id, 1, 2);
        await Client.RaiseEventAsync(id, "continue", 0);
        await StartWorkerAsync();
        Assert.True(await inTurn.WaitAsync(Wait.Limit));
        await RaiseAsync(id, 3);
        raised.Release(int.MaxValue);
        Assert.Equal("123", await OutputAsync<string>(id));
    }

    private static async Task<string> CollectAsync(TaskOrchestrationContext context, int count)
    {
        var digits = "";
        while (digits.Length < count)
        {
            digits += await context.WaitForExternalEvent<int>("item");
        }
        return digits;
    }

    private async Task RaiseAsync(string id, params int[] items)
    {
        foreach (var item in items)
        {
            await Client.RaiseEventAsync(id, "item", item);
        }
    }
}

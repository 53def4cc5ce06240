using Microsoft.DurableTask.Client.Entities;
using Microsoft.DurableTask.Entities;

namespace Outlast.Sdk.Tests;

public sealed class EntityClientTests : SdkTest
{
    private static readonly EntityInstanceId A = Counter.Id("a");

    [Fact]
    public async Task EntityExistsOnlyWhileItHasAState()
    {
        await Client.Entities.SignalEntityAsync(A, "Set", 5);
        await Client.Entities.SignalEntityAsync(A, "Add", 2);
        Assert.Null(await Client.Entities.GetEntityAsync<int>(A));
        await StartCounterAsync();
        await StateAsync(A, 7);
        Assert.NotNull(await Client.Entities.GetEntityAsync(A, includeState: false));
        await Client.Entities.SignalEntityAsync(A, "delete");
        await StateAsync(A, null);
    }

    [Fact]
    public async Task EntitySignalsOthersAndStartsOrchestrations()
    {
        Orchestration("Report", (TaskOrchestrationContext _, int state) => Task.FromResult(state));
        await StartCounterAsync();
        await Client.Entities.SignalEntityAsync(A, "Add", 4);
        await Client.Entities.SignalEntityAsync(A, "Forward", 3);
        await Client.Entities.SignalEntityAsync(A, "Report", "report");
        await StateAsync(Counter.Id("forwarded"), 3);
        Assert.Equal(4, await OutputAsync<int>("report"));
    }

    [Fact]
    public async Task ScheduledSignalWaitsForItsTime()
    {
        await Client.Entities.SignalEntityAsync(A, "Add", 100, new() { SignalTime = DateTimeOffset.UtcNow.AddDays(1) });
        await Client.Entities.SignalEntityAsync(A, "Add", 1, new() { SignalTime = DateTimeOffset.UtcNow.AddMilliseconds(200) });
        await StartCounterAsync();
        await StateAsync(A, 1);
    }

    [Fact]
    public async Task QueryPagesThroughEntitiesThatCleaningLeavesAlone()
    {
        await StartCounterAsync();
        foreach (var number in Enumerable.Range(8, 7))
        {
            await Client.Entities.SignalEntityAsync(Counter.Id($"{number}"), "Set", number);
            await StateAsync(Counter.Id($"{number}"), number);
        }
        Assert.Equal(0, (await Client.Entities.CleanEntityStorageAsync()).EmptyEntitiesRemoved);
        var found = Client.Entities.GetAllEntitiesAsync<int>(new EntityQuery { InstanceIdStartsWith = "Counter@1", PageSize = 2 });
        Assert.Equal([10, 11, 12, 13, 14], await found.Select(entity => entity.State).Order().ToListAsync());
    }

    /// <summary>The filter names the entity as it was registered, while its ids are in lower case.</summary>
    private Task StartCounterAsync() =>
        StartWorkerAsync(worker => worker.AddTasks(tasks => tasks.AddEntity<Counter>()).UseWorkItemFilters());

    private Task StateAsync(EntityInstanceId id, int? state) =>
        Wait.ForAsync(() => Client.Entities.GetEntityAsync<int>(id), entity => entity?.State == state);
}

using Microsoft.DurableTask.Entities;
using Microsoft.DurableTask.Worker.Grpc.Internal;
using Microsoft.Extensions.Hosting;

namespace Outlast.Sdk.Tests;

/// <summary>The plain gRPC package addresses entities with JSON events.</summary>
public sealed class EntityEventTests() : EntityCallTests(usesMessages: false);

/// <summary>The package for Azure's scheduler configures the same worker to send entity messages.</summary>
public sealed class EntityMessageTests() : EntityCallTests(usesMessages: true);

public abstract class EntityCallTests(bool usesMessages) : SdkTest
{
    private static readonly EntityInstanceId A = Counter.Id("a"), B = Counter.Id("b");

    [Fact]
    public async Task SignalsAndCallsRunInOrderAndFailuresRollBack()
    {
        Orchestration("Calls", async context =>
        {
            await context.Entities.SignalEntityAsync(A, "Add", 100, new() { SignalTime = context.CurrentUtcDateTime.AddDays(1) });
            await context.Entities.SignalEntityAsync(A, "Add", 100, new() { SignalTime = context.CurrentUtcDateTime.AddDays(30) });
            await context.Entities.SignalEntityAsync(A, "Add", 5);
            try
            {
                return await context.Entities.CallEntityAsync<string>(A, "AddAndFail", 10);
            }
            catch (EntityOperationFailedException error)
            {
                return $"{error.FailureDetails.ErrorMessage}, then {await AddAsync(context, A, 1)}";
            }
        });
        await StartCounterAsync(usesMessages);
        Assert.Equal("failed at 15, then 6", await RunAsync<string>("Calls"));
    }

    [Fact]
    public async Task CriticalSectionsExcludeEachOther()
    {
        Orchestration("Increment", async context =>
        {
            await using var section = await context.Entities.LockEntitiesAsync(B, A);
            var value = await AddAsync(context, A, 0);
            await context.Entities.CallEntityAsync(A, "Set", value + 1);
            return value;
        });
        await StartCounterAsync(usesMessages);
        var values = await Task.WhenAll(Enumerable.Range(0, 10).Select(_ => RunAsync<int>("Increment")));
        Assert.Equal(Enumerable.Range(0, 10), values.Order());
    }

    [Fact]
    public async Task LocksEndWithTheirHolder()
    {
        Orchestration("Hold", async context =>
        {
            await context.Entities.LockEntitiesAsync(A);
            context.SetCustomStatus($"holder {await AddAsync(context, A, 1)}");
            return await context.WaitForExternalEvent<int>("finish");
        });
        await StartCounterAsync(usesMessages);
        await CustomStatusAsync(await StartAsync("Hold", id: "completes"), "holder 1");
        await Client.RaiseEventAsync("completes", "finish", 0);
        await CustomStatusAsync(await StartAsync("Hold", id: "terminated"), "holder 2");
        await Client.TerminateInstanceAsync("terminated");
        await CustomStatusAsync(await StartAsync("Hold", id: "last"), "holder 3");
        Assert.Equal("last", (await Client.Entities.GetEntityAsync(A))?.LockedBy);
    }

    [Fact]
    public async Task EachExecutionCallsTheEntityAgain()
    {
        Orchestration("Eternal", async context =>
        {
            var count = await AddAsync(context, A, 1);
            if (count < 3)
            {
                context.ContinueAsNew();
            }
            return count;
        });
        await StartCounterAsync(usesMessages);
        Assert.Equal(3, await RunAsync<int>("Eternal"));
    }

    [Fact]
    public async Task CallsReplayFromAHistoryThatMustBeStreamed()
    {
        Orchestration("Long", async context =>
        {
            for (var call = 0; call < 3; call++)
            {
                await context.Entities.CallEntityAsync<string>(A, "Pad", 2 << 20);
            }
            return await AddAsync(context, A, 1);
        });
        await StartCounterAsync(usesMessages);
        Assert.Equal(1, await RunAsync<int>("Long"));
    }

    [Fact]
    public async Task CriticalSectionSurvivesASwitchToTheOtherPackage()
    {
        Orchestration("Switch", async context =>
        {
            await context.Entities.SignalEntityAsync(B, "Add", 1);
            await using (await context.Entities.LockEntitiesAsync(A, B))
            {
                await AddAsync(context, B, 2);
                context.SetCustomStatus("locked");
                await AddAsync(context, B, await context.WaitForExternalEvent<int>("amount"));
            }
            return await AddAsync(context, B, 8);
        });
        var before = await StartCounterAsync(usesMessages);
        var id = await StartAsync("Switch");
        await CustomStatusAsync(id, "locked");
        await StopAsync(before);
        await StartCounterAsync(!usesMessages);
        await Client.RaiseEventAsync(id, "amount", 4);
        Assert.Equal(15, await OutputAsync<int>(id));
    }

    private static Task<int> AddAsync(TaskOrchestrationContext context, EntityInstanceId id, int amount) =>
        context.Entities.CallEntityAsync<int>(id, "Add", amount);

    private Task<IHost> StartCounterAsync(bool messages) => StartWorkerAsync(worker =>
    {
        worker.AddTasks(tasks => tasks.AddEntity<Counter>());
        if (messages)
        {
            worker.UseGrpc(options => options.ConfigureForAzureManaged());
        }
    });
}

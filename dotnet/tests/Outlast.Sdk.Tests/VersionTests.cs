using Microsoft.Extensions.Hosting;
using static Microsoft.DurableTask.Worker.DurableTaskWorkerOptions;

namespace Outlast.Sdk.Tests;

public sealed class VersionTests : SdkTest
{
    public VersionTests() => Orchestration("Order", context => context.CallActivityAsync<string>("WorkerVersion"));

    [Fact]
    public async Task MismatchFailsTheInstanceIfTheWorkerSaysSo()
    {
        await StartVersionAsync("1.0", VersionMatchStrategy.Strict, VersionFailureStrategy.Fail);
        Assert.Equal("VersionMismatch", (await FailureAsync(await StartOrderAsync("2.0"))).ErrorType);
    }

    [Fact]
    public async Task RejectedVersionWaitsWhileOlderOnesRun()
    {
        var old = await StartVersionAsync("2.0", VersionMatchStrategy.CurrentOrOlder, VersionFailureStrategy.Reject);
        var newer = await StartOrderAsync("3.0");
        Assert.Equal("2.0", await OutputAsync<string>(await StartOrderAsync("1.0")));
        Assert.Equal(Pending, await StatusAsync(newer));
        await StopAsync(old);
        await StartVersionAsync("3.0", VersionMatchStrategy.CurrentOrOlder, VersionFailureStrategy.Reject);
        Assert.Equal("3.0", await OutputAsync<string>(newer));
    }

    [Fact]
    public async Task FiltersSendEachVersionAndItsActivitiesToItsWorker()
    {
        await StartVersionAsync("1.0", VersionMatchStrategy.Strict, VersionFailureStrategy.Fail, usesFilters: true);
        await StartVersionAsync("2.0", VersionMatchStrategy.Strict, VersionFailureStrategy.Fail, usesFilters: true);
        var unclaimed = await StartOrderAsync("3.0");
        foreach (var version in new[] { "1.0", "2.0", "2.0", "1.0" })
        {
            Assert.Equal(version, await OutputAsync<string>(await StartOrderAsync(version)));
        }
        Assert.Equal(Pending, await StatusAsync(unclaimed));
    }

    private Task<string> StartOrderAsync(string version) =>
        Client.ScheduleNewOrchestrationInstanceAsync("Order", null, new StartOrchestrationOptions { Version = version });

    private Task<IHost> StartVersionAsync(
        string version, VersionMatchStrategy match, VersionFailureStrategy failure, bool usesFilters = false) =>
        StartWorkerAsync(worker =>
        {
            worker.AddTasks(tasks => tasks.AddActivityFunc("WorkerVersion", _ => version));
            worker.UseVersioning(new() { Version = version, MatchStrategy = match, FailureStrategy = failure });
            if (usesFilters)
            {
                worker.UseWorkItemFilters();
            }
        });
}

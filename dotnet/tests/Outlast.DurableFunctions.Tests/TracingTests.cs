using System.Collections.Concurrent;
using System.Diagnostics;
using DurableTask.Core;
using Microsoft.Extensions.Logging.Abstractions;
using Outlast.DurableFunctions.Client;
using Outlast.DurableFunctions.Dispatch;
using Outlast.DurableFunctions.Transport;

namespace Outlast.DurableFunctions.Tests;

/// <summary>Observes the spans of DurableTask.Core, which the extension exports.</summary>
public sealed class TracingTests(Backend backend) : IClassFixture<Backend>
{
    private static readonly ConcurrentQueue<string?> TurnSpans = new();

    [Fact]
    public async Task TurnsShareOneSpanInTheCallersTrace()
    {
        using var listener = new ActivityListener
        {
            ShouldListenTo = source => source.Name == "DurableTask.Core",
            Sample = (ref _) => ActivitySamplingResult.AllDataAndRecorded,
        };
        ActivitySource.AddActivityListener(listener);
        using var connection = new HubConnection(ConnectionSettings.Parse("test", $"Endpoint={backend.Node.GrpcUrl}"), "orders");
        using var worker = new TaskHubWorker(new OrchestrationService(connection, new(1, 1, 1, null), slotRefusal: null, claim: null, NullLogger.Instance));
        await worker.AddTaskOrchestrations(typeof(Traced)).AddTaskActivities(typeof(ReadTraceId)).StartAsync();
        var client = new TaskHubClient(new OrchestrationClient(connection));

        using var caller = new Activity("caller").Start();
        var ended = await client.WaitForOrchestrationAsync(await client.CreateOrchestrationInstanceAsync(typeof(Traced), ""), Wait.Limit);
        await worker.StopAsync(isForced: true);

        Assert.Equal($"\"{caller.TraceId}\"", ended.Output);
        Assert.Contains($"{caller.TraceId}", Assert.Single(TurnSpans.TakeLast(2).Distinct()));
    }

    private sealed class Traced : TaskOrchestration<string, string>
    {
        public override Task<string> RunTask(OrchestrationContext context, string input)
        {
            TurnSpans.Enqueue(Activity.Current?.Id);
            return context.ScheduleTask<string>(typeof(ReadTraceId), input);
        }
    }

    private sealed class ReadTraceId : TaskActivity<string, string>
    {
        protected override string Execute(TaskContext context, string input) => $"{Activity.Current?.TraceId}";
    }
}

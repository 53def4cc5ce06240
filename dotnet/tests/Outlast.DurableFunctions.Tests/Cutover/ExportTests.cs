using Azure.Data.Tables;
using DurableTask.Core;
using DurableTask.Core.History;
using Newtonsoft.Json;
using Newtonsoft.Json.Linq;
using Outlast.FunctionHost;

namespace Outlast.DurableFunctions.Tests.Cutover;

/// <summary>Rollback, refusals, and what crashes and purges leave in a hub, which these tests write themselves.</summary>
public sealed class ExportTests : IAsyncLifetime, IDisposable
{
    private static readonly DateTime Past = new(2026, 3, 1, 9, 0, 0, DateTimeKind.Utc);
    private readonly AzureHub source = new(partitions: 2);

    public async Task InitializeAsync()
    {
        await source.Azurite.StartAsync();
        await source.Library.CreateIfNotExistsAsync();
    }

    public Task DisposeAsync() => Task.CompletedTask;

    public void Dispose() => source.Dispose();

    [Fact]
    public async Task TheAppContinuesOnAzureStorageAfterAnExport()
    {
        // Each queue gets more messages than a peek returns.
        var ids = Enumerable.Range(0, 70).Select(number => $"order-{number}").ToList();
        await Task.WhenAll(ids.Select(id => new TaskHubClient(source.Library).CreateOrchestrationInstanceAsync("Sequence", "", id, 0)));
        var (lines, _) = await ExportAsync();
        Assert.Equal(ids.Order(), lines.Select(line => (string?)line["instance"]?["id"]).OfType<string>().Order());
        Assert.False(await source.Queue("control-02").ExistsAsync());

        using var app = new FunctionApp("dotnet", source.AppSettings);
        await Wait.ForAsync(async () => (await app.HttpAsync("GET", "instances?runtimeStatus=Completed")).Body.Count(), count => count == ids.Count);
    }

    [Fact]
    public async Task StaleAndRepeatedMessagesAreDropped()
    {
        var raised = new EventRaisedEvent(-1, "1") { Name = "seen", Timestamp = Past };
        await WriteHistoryAsync("a", null, [
            new { EventType = "TaskScheduled", EventId = 0, Name = "Step" },
            new { EventType = "TaskScheduled", EventId = 1, Name = "Step" },
            new { EventType = "TaskScheduled", EventId = 2, Name = "Lost" },
            new { EventType = "SubOrchestrationInstanceCreated", EventId = 3, Name = "Script", InstanceId = "purged/child" },
            new { EventType = "TaskCompleted", EventId = -1, TaskScheduledId = 0 },
            new { EventType = "TaskCompleted", EventId = -1, TaskScheduledId = 0 },
            new { EventType = "EventRaised", EventId = -1, raised.Name, raised.Input }]);
        await SendAsync("a", "old", new TaskCompletedEvent(-1, 1, "\"stale\""));
        await SendAsync("a", "current", new TaskCompletedEvent(-1, 0, null), new TaskCompletedEvent(-1, 1, "\"new\""), new TaskCompletedEvent(-1, 1, "\"new\""), raised);
        await SendAsync("gone", null, raised);
        foreach (var execution in new[] { "current", "old" })
        {
            var task = new { Event = new TaskScheduledEvent(0, "Step", null, execution), OrchestrationInstance = new { InstanceId = "a", ExecutionId = execution } };
            await source.Queue("workitems").SendMessageAsync(Convert.ToBase64String(BinaryData.FromString(JsonConvert.SerializeObject(new { TaskMessage = task }))));
        }

        // While a message is invisible, it may be one of the missing ones.
        var hidden = (await source.ControlQueues[0].SendMessageAsync("{}", visibilityTimeout: TimeSpan.FromHours(1))).Value;
        Assert.DoesNotContain("warning", (await source.ExportAsync("orders.jsonl", "--quiet-period", "0")).Expect(1, "1 cannot be read"));
        await source.ControlQueues[0].DeleteMessageAsync(hidden.MessageId, hidden.PopReceipt);

        var (lines, log) = await ExportAsync();
        var instance = Assert.Single(lines, line => line["instance"] is not null)["instance"]!;
        Assert.Equal(["taskCompleted", "genericEvent"], instance["inbox"]!.Select(waiting => ((JProperty)waiting["event"]!.Last!).Name));
        Assert.Equal("\"new\"", (string?)instance.SelectToken("inbox[0].event.taskCompleted.result"));
        Assert.Equal("PURGED", (string?)Assert.Single(instance["children"]!)["status"]);
        Assert.Null(instance["activities"]);
        Assert.Equal(["old"], lines.SelectMany(line => line.SelectTokens("detachedActivity.activity.input")).Values<string>());
        Assert.Matches("(?s)waits for the activity \"Lost\".*waits for the sub-orchestration \"purged/child\".*skipped \"gone\"", log);

        using var node = new OutlastNode();
        await node.StartAsync();
        await node.CliAsync("hub", "import", "orders", "--from", source.PathOf("orders.jsonl"));
    }

    [Fact]
    public async Task ANewStartReplacesAFinishedHistory()
    {
        await WriteHistoryAsync("a", "1", [new { EventType = "ExecutionCompleted", EventId = 0, OrchestrationStatus = "Completed" }]);
        await new TaskHubClient(source.Library).CreateOrchestrationInstanceAsync("Sequence", "", "a", 2);
        var instance = (await ExportAsync()).Lines[1]["instance"]!;
        Assert.Equal(("pending", "2", null), ((string?)instance["status"], (string?)instance["input"], instance["history"]));
    }

    [Fact]
    public async Task AnEntitysRequestsKeepTheirSendersOrderAndRunOnce()
    {
        static object Request(string op, int label) => new { op, signal = true, id = op, parent = "a", parentExecution = "current", Timestamp = Past.AddTicks(label) };
        var buffer = new { Last = Past.AddTicks(2), ExecutionId = "current", Buffered = new Dictionary<DateTime, object> { [Past.AddTicks(4)] = Request("early", 4) } };
        var scheduler = new { exists = true, state = "7", queue = new[] { Request("queued", 2) }, sorter = new { ReceivedFromInstance = new { a = buffer } } };
        await WriteHistoryAsync("@counter@a", JsonConvert.SerializeObject(scheduler), []);
        object[] incoming = [Request("last", 5), Request("done", 1), Request("late", 3), Request("late", 3)];
        await SendAsync("@counter@a", null, [.. incoming.Select(request => new EventRaisedEvent(-1, JsonConvert.SerializeObject(request)) { Name = "op" })]);

        var entity = (await ExportAsync()).Lines[1]["entity"]!;
        Assert.Equal("7", (string?)entity["state"]);
        Assert.Equal(["queued", "late", "early", "last"], entity.SelectTokens("queue[*].operation.entityOperationSignaled.operation").Values<string>());
    }

    [Fact]
    public async Task UnsafeOrWrongRequestsAreRefusedWithoutAFile()
    {
        await RefusedAsync(2, "--to must name a file", "export", "orders");
        await RefusedAsync(2, "not a connection string", "export", "orders", "--to", source.PathOf("a"), "--storage", source.Azurite.ConnectionString);
        await RefusedAsync(2, "UNSET holds no connection string", "export", "orders", "--to", source.PathOf("a"), "--storage", "UNSET");
        await RefusedAsync(1, "has no task hub \"other\"", "export", "other", "--to", source.PathOf("a"));

        await WriteHistoryAsync("a", null, [], endsTurn: false);
        await SendAsync("a", null, new EventRaisedEvent(-1, null) { Name = "go" });
        await RefusedAsync(1, "cannot export \"a\": its host stopped in the middle of a turn", "export", "orders", "--to", source.PathOf("a"));

        await source.Queue("workitems").SendMessageAsync("{}", visibilityTimeout: TimeSpan.FromHours(1));
        await RefusedAsync(1, "activities are running", "export", "orders", "--to", source.PathOf("a"));
        Assert.Empty(Directory.GetFiles(source.PathOf("")));
    }

    private async Task RefusedAsync(int exitCode, string cause, params string[] arguments) =>
        Assert.DoesNotContain("AccountKey", (await source.RunToolAsync(arguments)).Expect(exitCode, cause));

    private async Task<(List<JToken> Lines, string Log)> ExportAsync()
    {
        var log = (await source.ExportAsync("orders.jsonl")).Expect(0, "unread messages: 0");
        return ([.. File.ReadLines(source.PathOf("orders.jsonl")).Select(LineRpc.Parse)], log);
    }

    private async Task SendAsync(string id, string? execution, params HistoryEvent[] events)
    {
        foreach (var sent in events)
        {
            await source.Library.SendTaskOrchestrationMessageAsync(new() { OrchestrationInstance = new() { InstanceId = id, ExecutionId = execution }, Event = sent });
        }
    }

    /// <summary>Writes one turn of the execution <c>current</c>. Each event is an object with the columns of its row.</summary>
    private async Task WriteHistoryAsync(string id, string? input, object[] events, bool endsTurn = true)
    {
        var instance = JsonConvert.SerializeObject(new { InstanceId = id, ExecutionId = "current" });
        object[] turn =
        [
            new { EventType = "OrchestratorStarted", EventId = -1 },
            new { EventType = "ExecutionStarted", EventId = -1, Name = "Script", Input = input, OrchestrationInstance = instance },
            .. events,
            new { EventType = "OrchestratorCompleted", EventId = -1 },
        ];
        foreach (var (index, columns) in turn.SkipLast(endsTurn ? 0 : 1).Index())
        {
            var row = new TableEntity(id, $"{index:X16}") { ["ExecutionId"] = "current", ["_Timestamp"] = Past };
            Array.ForEach(columns.GetType().GetProperties(), column => row[column.Name] = column.GetValue(columns));
            await source.Table("History").AddEntityAsync(row);
        }
        await source.Table("History").AddEntityAsync(new TableEntity(id, "sentinel") { ["ExecutionId"] = "current", ["IsCheckpointComplete"] = endsTurn });
        await source.Table("Instances").AddEntityAsync(new TableEntity(id, "") { ["ExecutionId"] = "current", ["RuntimeStatus"] = "Running", ["CreatedTime"] = Past });
    }
}

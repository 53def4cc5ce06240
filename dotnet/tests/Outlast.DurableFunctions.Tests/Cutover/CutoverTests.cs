using System.Globalization;
using System.Text.RegularExpressions;
using Azure.Data.Tables;
using Azure.Storage.Queues.Models;
using DurableTask.Core;
using DurableTask.Core.History;
using Newtonsoft.Json.Linq;
using Outlast.FunctionHost.Functions;

namespace Outlast.DurableFunctions.Tests.Cutover;

/// <summary>Stops an app midway on Azure Storage, moves its task hub, and finishes every instance on Outlast with the same code.</summary>
public abstract partial class CutoverTests(string runtime) : IDisposable
{
    /// <summary>Above the size from which Azure Storage moves a value to a blob, and the export splits an instance's line.</summary>
    private static readonly string Large = $"large {new string('é', 300_000)}";

    /// <summary>With one control queue, a single count shows that no message is between two queues.</summary>
    private readonly AzureHub source = new(partitions: 1);
    private readonly OutlastNode node = new();

    private string ExportPath => source.PathOf("orders.jsonl");

    /// <summary>The JavaScript library has no delayed signals.</summary>
    private bool Reminds => runtime != "node";

    [Fact]
    public async Task InstancesStoppedOnAzureStorageFinishOnOutlast()
    {
        await source.Azurite.StartAsync();
        var surfaceSignal = await StopMidwayAsync();
        await ExportAsync();
        await node.StartAsync();
        await node.CliAsync("hub", "import", "orders", "--from", ExportPath);
        await node.CliAsync("hub", "thaw", "orders", "--yes");

        using var app = NewApp("outlast", FunctionApp.ConnectedTo(node));
        await CheckUntouchedInstancesAsync(app);
        await FinishScriptsAsync(app);
        await FinishTimersAsync(app);
        await FinishEntitiesAsync(app);
        await ForwardAsync(app, surfaceSignal);
        Assert.Equal(
            ["after-large", "after-result", "child-2", "interrupted", "parent-2", "raised", "resumed-2", "suspended-2", "unstarted"],
            Steps("outlast").Order(StringComparer.Ordinal));
    }

    public void Dispose()
    {
        node.Dispose();
        source.Dispose();
        GC.SuppressFinalize(this);
    }

    private static Task<string> StartScriptAsync(FunctionApp app, string id, params string[] steps) => app.StartAsync("Script", steps, id);

    private static Task<string> StartWaitingScriptAsync(FunctionApp app, string id, params string[] steps) => app.StartWaitingAsync("Script", steps, id);

    [GeneratedRegex(@"\d{4}-\d\d-\d\d(?=T)")]
    private static partial Regex Date();

    private FunctionApp NewApp(string place, params (string, string)[] settings) => new(runtime, [.. settings, (ScriptStep.LogSetting, source.PathOf(place))]);

    private string[] Steps(string place) => File.Exists(source.PathOf(place)) ? File.ReadAllLines(source.PathOf(place)) : [];

    /// <summary>Returns a function that makes the hub's one unreadable message visible.</summary>
    private async Task<Func<Task>> StopMidwayAsync()
    {
        Func<Task> surfaceSignal;
        using (var app = NewApp("azure", [
            .. source.AppSettings,
            (ScriptStep.HangSetting, "interrupted"),
            // With one slot, the activity that hangs keeps all later ones in their queue.
            (FunctionApp.Option + "maxConcurrentActivityFunctions", "1"),
            (FunctionApp.Option + "storageProvider__workItemQueueVisibilityTimeout", "00:00:10")]))
        {
            await RunToWaitsAsync(app);
            await QueueActivitiesAsync(app);
            (await source.ExportAsync("orders.jsonl")).Expect(1, "the app of task hub \"orders\" is running");

            // Only five timers and the reminder remain once the host has processed everything.
            await Wait.ForAsync(source.CountControlMessagesAsync, count => count == (Reminds ? 6 : 5));
            await app.BeginDrainAsync();
            await Wait.UntilAsync(() => source.Table("Partitions").Query<TableEntity>().All(lease => lease.GetString("CurrentOwner") is null));

            await app.ClientAsync("signal", "late", "add", 9);
            surfaceSignal = await source.HideMessageAsync();
            await app.ApproveAsync("raised");
            await app.ClientAsync("signal", "plain", "add", 2);
            await app.ClientAsync("terminate", "terminating", "too late");
            await app.ApproveAsync("terminating");
            await StartScriptAsync(app, "unstarted", "unstarted");
        }
        await CompleteActivityAsync("result");
        await new TaskHubClient(source.Library).CreateScheduledOrchestrationInstanceAsync("Sequence", "", "scheduled", 2, DateTime.UtcNow.AddDays(1));
        return surfaceSignal;
    }

    private async Task RunToWaitsAsync(FunctionApp app)
    {
        await Task.WhenAll(
            app.RunAsync<string>("Script", Reminds ? new[] { "completed", "remind" } : ["completed"], "completed"),
            app.StartAsync("Retry", new Job("failed", Failures: 1), "failed"),
            StartWaitingScriptAsync(app, "terminated", "wait"),
            StartWaitingScriptAsync(app, "terminating", "wait", "never"),
            StartWaitingScriptAsync(app, "raised", "wait", "raised"),
            StartWaitingScriptAsync(app, "large", Large, "wait", "after-large"),
            StartWaitingScriptAsync(app, "suspended", "suspended-1", "wait", "suspended-2"),
            StartWaitingScriptAsync(app, "resumed", "wait", "resumed-1", "wait", "resumed-2"),
            StartScriptAsync(app, "abandoning", "child:wait"),
            StartScriptAsync(app, "parent^", "parent-1", "child:child-1,wait,child-2", "parent-2"),
            app.StartWaitingAsync("Order", 1, "order"),
            app.StartWaitingAsync("Expense", 1, "timer"),
            app.StartWaitingAsync("Expense", 1, "timer-cancelled"),
            app.StartWaitingAsync("Expense", 30, "split-approved"),
            app.StartWaitingAsync("Expense", 10, "split-due"),
            app.StartWaitingAsync("Expense", 30, "split-waiting"),
            app.StartWaitingAsync("Locked", "shared", "holder"),
            app.ClientAsync("signal", "plain", "add", 5));
        await app.ClientAsync("terminate", "terminated", "cancelled");
        await app.ApproveAsync("timer-cancelled");
        foreach (var id in new[] { "suspended", "resumed" })
        {
            await app.ClientAsync("suspend", id, "audit");
            await app.WaitForStatusAsync(id, "Suspended");
            await app.ApproveAsync(id);
        }
        await app.ClientAsync("resume", "resumed", "done");
        // It locks its own counter, and then waits for the shared one.
        await app.StartAsync("Locked", "shared", "contender");
        await app.StartAsync("Call", new Operation("shared", "add", 1000), "caller");
        await app.WaitForStatusAsync("failed", "Failed");
        await app.WaitUntilExistsAsync("parent^-child");
        await app.WaitUntilExistsAsync("abandoning-child");
        await app.ClientAsync("terminate", "abandoning", "cancelled");
        await Wait.UntilAsync(() => Steps("azure").Contains("resumed-1"));
        foreach (var id in new[] { "parent^-child", "resumed" })
        {
            await Wait.ForAsync(() => app.StatusAsync(id), status => status.CustomStatus == "waiting");
        }
    }

    private async Task QueueActivitiesAsync(FunctionApp app)
    {
        await StartScriptAsync(app, "interrupted", "interrupted");
        await Wait.UntilAsync(() => Steps("azure").Contains("interrupted"));
        await StartScriptAsync(app, "result", "result", "after-result");
        await app.WaitForStatusAsync("result", "Running");
        // Forty messages are more than one request can peek at.
        await Task.WhenAll(app.StartAsync("FanOut", 40, "fan-out"), app.StartAsync("Replay", 100_000, "replay"), app.StartAsync("Loop", new Job("loop", Runs: 8), "loop"));
        await app.WaitForCounterAsync("loop", 2);
    }

    /// <summary>Waits for the killed host's activity to surface, and completes another one, whose result no turn will see.</summary>
    private async Task CompleteActivityAsync(string id)
    {
        var (queue, held) = (source.Queue("workitems"), new List<QueueMessage>());
        await Wait.UntilAsync(async () =>
        {
            held.AddRange((await queue.ReceiveMessagesAsync(32, TimeSpan.FromHours(1))).Value);
            return held.Count == (await queue.GetPropertiesAsync()).Value.ApproximateMessagesCount;
        });
        foreach (var message in held)
        {
            if (JObject.Parse(message.Body.ToString()).SelectToken("TaskMessage.OrchestrationInstance")?.ToObject<OrchestrationInstance>() is { } instance
                && instance.InstanceId == id)
            {
                await source.Library.SendTaskOrchestrationMessageAsync(new() { OrchestrationInstance = instance, Event = new TaskCompletedEvent(-1, 0, $"\"{id}\"") });
                await queue.DeleteMessageAsync(message.MessageId, message.PopReceipt);
            }
            else
            {
                await queue.UpdateMessageAsync(message.MessageId, message.PopReceipt, message.Body, TimeSpan.Zero);
            }
        }
    }

    private async Task ExportAsync()
    {
        // This attempt has to leave every message visible for the next.
        (await source.ExportAsync("orders.jsonl")).Expect(1, ": 1 cannot be read\n  Export again after");
        Assert.DoesNotContain("warning", (await source.ExportAsync("orders.jsonl", "--quiet-period", "0")).Expect(3, "unread messages: 1"));

        // Moves some instances into the past, as if they had waited that many days.
        (string Id, int Days)[] ages = [("timer", 2), ("scheduled", 2), ("split-due", 11), ("split-waiting", 4)];
        File.WriteAllLines(ExportPath, File.ReadAllLines(ExportPath).Select(line =>
        {
            var days = line.Contains("\"scheduledOperation\"") ? 2 : ages.FirstOrDefault(age => line.Contains($"\"id\": \"{age.Id}\"")).Days;
            return Date().Replace(line, date => $"{DateOnly.Parse(date.Value, CultureInfo.InvariantCulture).AddDays(-days):o}");
        }));
    }

    private static async Task CheckUntouchedInstancesAsync(FunctionApp app)
    {
        Assert.Equal("completed", await app.OutputAsync<string>("completed"));
        Assert.Contains("run 1 failed", await app.OutputAsync<string>("failed", "Failed"));
        Assert.Contains("cancelled", await app.OutputAsync<string>("terminated", "Terminated"));
        Assert.Equal(40, await app.OutputAsync<int>("timer-cancelled"));
        Assert.Equal("Suspended", (await app.StatusAsync("suspended")).Status);
        Assert.Equal("waiting", (await app.StatusAsync("large")).CustomStatus);
    }

    private static async Task FinishScriptsAsync(FunctionApp app)
    {
        await Task.WhenAll(new[] { "large", "resumed", "parent^-child", "abandoning-child" }.Select(app.ApproveAsync));
        await app.ClientAsync("resume", "suspended", "done");
        Assert.Equal($"{Large},40,after-large", await app.OutputAsync<string>("large"));
        Assert.Equal("suspended-1,40,suspended-2", await app.OutputAsync<string>("suspended"));
        Assert.Equal("40,resumed-1,40,resumed-2", await app.OutputAsync<string>("resumed"));
        Assert.Equal("parent-1,child-1,40,child-2,parent-2", await app.OutputAsync<string>("parent^"));
        Assert.Equal("40", await app.OutputAsync<string>("abandoning-child"));
        Assert.Equal("40,raised", await app.OutputAsync<string>("raised"));
        Assert.Equal("result,after-result", await app.OutputAsync<string>("result"));
        Assert.Equal("interrupted", await app.OutputAsync<string>("interrupted"));
        Assert.Equal("unstarted", await app.OutputAsync<string>("unstarted"));
        Assert.Contains("too late", await app.OutputAsync<string>("terminating", "Terminated"));
        Assert.Equal(Enumerable.Range(1, 40), await app.OutputAsync<int[]>("fan-out"));
        Assert.True(await app.OutputAsync<bool>("replay"));
        Assert.Equal(3, await app.OutputAsync<int>("loop"));
    }

    private static async Task FinishTimersAsync(FunctionApp app)
    {
        Assert.Equal(2, await app.OutputAsync<int>("scheduled"));
        Assert.Equal(-1, await app.OutputAsync<int>("timer"));
        Assert.Equal(-1, await app.OutputAsync<int>("split-due"));
        await app.ApproveAsync("split-approved");
        Assert.Equal(40, await app.OutputAsync<int>("split-approved"));
        // The first three days of thirty have passed, which must start the second part instead of ending the wait.
        var history = await Wait.ForAsync(
            async () => (await app.HttpAsync("GET", "instances/split-waiting?showHistory=true")).Body["historyEvents"]!.Select(it => (string?)it["EventType"]),
            events => events.Contains("TimerFired"));
        Assert.Equal(["TimerCreated", "TimerFired", "TimerCreated"], history.SkipWhile(kind => kind != "TimerCreated"));
    }

    private async Task FinishEntitiesAsync(FunctionApp app)
    {
        await app.FinishOrderAsync("order");
        await app.WaitForCounterAsync("plain", 7);
        await app.WaitForCounterAsync("loop", 8);
        await app.WaitForCounterAsync("completed", Reminds ? 100 : null);
        // The holder runs first, although the caller's operation has been queued all along.
        await app.ApproveAsync("holder");
        Assert.Equal(41, await app.OutputAsync<int>("holder"));
        Assert.Equal("returned 1040", await app.OutputAsync<string>("caller"));
        await app.ApproveAsync("contender");
        Assert.Equal(1081, await app.OutputAsync<int>("contender"));
    }

    private async Task ForwardAsync(FunctionApp app, Func<Task> surfaceSignal)
    {
        string[] arguments = ["forward", $"{ExportPath}.ledger"];
        File.Copy(arguments[1], $"{ExportPath}.copy");
        using var forwarder = source.StartTool(arguments, FunctionApp.ConnectedTo(node));
        await forwarder.WaitForLineAsync("waiting for unread messages: 1");
        (await source.RunToolAsync(arguments, FunctionApp.ConnectedTo(node))).Expect(1, "no other forwarder");
        await surfaceSignal();
        Assert.True(await forwarder.WaitForExitAsync() == 0, forwarder.Log);
        Assert.Single(forwarder.Lines, line => line.StartsWith("forwarded", StringComparison.Ordinal));
        await app.WaitForCounterAsync("late", 9);
        Assert.Equal(new(0, "all unread messages have surfaced: 1"), await source.RunToolAsync(arguments, FunctionApp.ConnectedTo(node)));

        // The copy is the ledger of a forwarder that died before it recorded the signal.
        (await source.RunToolAsync(["forward", $"{ExportPath}.copy"], FunctionApp.ConnectedTo(node))).Expect(0, "forwarded");
        await Wait.ForAsync(() => node.CliAsync("entity", "show", "@counter@late", "--hub", "orders", "-o", "json"), shown => shown.Contains("\"backlog\": 0"));
        await app.WaitForCounterAsync("late", 9);
    }
}

public sealed class InProcessCutoverTests() : CutoverTests("dotnet");

public sealed class IsolatedCutoverTests() : CutoverTests("dotnet-isolated");

public sealed class JavaScriptCutoverTests() : CutoverTests("node");

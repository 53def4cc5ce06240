using System.Text.Json;
using Microsoft.DurableTask;
using Microsoft.DurableTask.Entities;

namespace Outlast.FunctionHost.Functions;

/// <summary>The scenarios' functions for the isolated model. Orders and counters print where they run.</summary>
internal static class IsolatedFunctions
{
    public static void Register(IsolatedWorker worker)
    {
        worker.AddActivity("Increment", (int n) => n + 1);
        worker.AddActivity("Echo", (string text) => text);
        worker.AddActivity("RunJob", (Job job) => job.Run());
        worker.AddActivity<string>("Step", ScriptStep.Run);
        worker.AddEntity<Counter>();
        worker.AddOrchestrator<string[], string>(Script);
        worker.AddOrchestrator<int, int>(Order);
        worker.AddOrchestrator<int, int>(Sequence);
        worker.AddOrchestrator<int, int[]>(FanOut);
        worker.AddOrchestrator<int, bool>(Replay);
        worker.AddOrchestrator<int, int>(Expense);
        worker.AddOrchestrator<Job, int>(Retry);
        worker.AddOrchestrator<Job, string>(Parent);
        worker.AddOrchestrator<Job, int>(Forward);
        worker.AddOrchestrator<Job, int>(Loop);
        worker.AddOrchestrator<Operation, string>(Call);
        worker.AddOrchestrator<string, int>(Fetch);
        worker.AddOrchestrator<string, int>(Locked);
        worker.AddOrchestrator<int[], int[]>(Collect);
        worker.AddOrchestrator<int, int>(Remind);
        worker.AddOrchestrator<int, int>(Changing);
    }

    private static async Task<int> Order(TaskOrchestrationContext context, int n)
    {
        Console.WriteLine($"executing order {context.InstanceId}");
        n = await context.CallActivityAsync<int>("Increment", n);
        await context.CreateTimer(TimeSpan.FromMilliseconds(100), default);
        context.SetCustomStatus("waiting");
        n += await context.WaitForExternalEvent<int>("Approval");
        context.SetCustomStatus(null);
        return await context.Entities.CallEntityAsync<int>(CounterId(context.InstanceId), "add", n);
    }

    private static async Task<int> Sequence(TaskOrchestrationContext context, int steps)
    {
        var n = 0;
        while (n < steps)
        {
            n = await context.CallActivityAsync<int>("Increment", n);
        }
        return n;
    }

    private static async Task<string> Script(TaskOrchestrationContext context, string[] script)
    {
        var results = new List<string>();
        foreach (var step in script)
        {
            context.SetCustomStatus(step == "wait" ? "waiting" : "working");
            if (step == "remind")
            {
                await context.Entities.SignalEntityAsync(CounterId(context.InstanceId), "add", 100, new() { SignalTime = context.CurrentUtcDateTime.AddDays(1) });
                continue;
            }
            results.Add(step.Split(':') switch
            {
                ["wait"] => $"{await context.WaitForExternalEvent<int>("Approval")}",
                ["child", var steps] => await context.CallSubOrchestratorAsync<string>(
                    nameof(Script), steps.Split(','), new SubOrchestrationOptions { InstanceId = $"{context.InstanceId}-child" }),
                _ => await context.CallActivityAsync<string>("Step", step),
            });
        }
        return string.Join(',', results);
    }

    private static Task<int[]> FanOut(TaskOrchestrationContext context, int count) =>
        Task.WhenAll(Enumerable.Range(0, count).Select(n => context.CallActivityAsync<int>("Increment", n)));

    private static async Task<bool> Replay(TaskOrchestrationContext context, int padding)
    {
        var same = true;
        for (var turn = 0; turn < 3; turn++)
        {
            var text = $"at {context.CurrentUtcDateTime:o} {context.NewGuid()} {new string('x', padding)}";
            same &= text == await context.CallActivityAsync<string>("Echo", text);
        }
        return same;
    }

    private static async Task<int> Expense(TaskOrchestrationContext context, int days)
    {
        context.SetCustomStatus("waiting");
        using var timer = new CancellationTokenSource();
        var approval = context.WaitForExternalEvent<int>("Approval");
        var winner = await Task.WhenAny(approval, context.CreateTimer(TimeSpan.FromDays(days), timer.Token));
        timer.Cancel();
        return winner == approval ? approval.Result : -1;
    }

    private static Task<int> Retry(TaskOrchestrationContext context, Job job) =>
        context.CallActivityAsync<int>("RunJob", job, job.Runs == 1 ? null : TaskOptions.FromRetryPolicy(new(job.Runs, TimeSpan.FromMilliseconds(10))));

    private static Task<string> Parent(TaskOrchestrationContext context, Job job) =>
        Describe(context.CallSubOrchestratorAsync<int>(nameof(Retry), job));

    private static async Task<int> Forward(TaskOrchestrationContext context, Job job) =>
        await context.Entities.CallEntityAsync<int>(CounterId(context.InstanceId), "add", 10)
        + await context.CallSubOrchestratorAsync<int>(nameof(Retry), job);

    private static async Task<int> Loop(TaskOrchestrationContext context, Job job)
    {
        await context.Entities.SignalEntityAsync(CounterId(job.Key), "add", 1);
        var runs = job.Runs % 3 == 1 ? await context.CallActivityAsync<int>("RunJob", job) : 0;
        if (job.Runs > 1)
        {
            context.ContinueAsNew(job with { Runs = job.Runs - 1 });
        }
        return runs;
    }

    private static Task<string> Call(TaskOrchestrationContext context, Operation operation) =>
        Describe(context.Entities.CallEntityAsync<int>(CounterId(operation.Key), operation.Name, operation.Amount));

    /// <summary>Calls the extension's activity, as the worker package's <c>CallHttpAsync</c> does.</summary>
    private static async Task<int> Fetch(TaskOrchestrationContext context, string uri) =>
        (await context.CallActivityAsync<JsonElement>("BuiltIn::HttpActivity", new { method = "GET", uri })).GetProperty("statusCode").GetInt32();

    private static async Task<int> Locked(TaskOrchestrationContext context, string key)
    {
        int total;
        await using (await context.Entities.LockEntitiesAsync(CounterId(key), CounterId(context.InstanceId)))
        {
            context.SetCustomStatus("waiting");
            total = await context.Entities.CallEntityAsync<int>(CounterId(key), "add", await context.WaitForExternalEvent<int>("Approval"));
        }
        return await context.CallActivityAsync<int>("Increment", total);
    }

    private static async Task<int[]> Collect(TaskOrchestrationContext context, int[] items)
    {
        context.SetCustomStatus("waiting");
        items = [.. items, await context.WaitForExternalEvent<int>(items is [] ? "First" : "Item")];
        if (items.Length < 6)
        {
            context.ContinueAsNew(items, preserveUnprocessedEvents: true);
        }
        return items;
    }

    private static async Task<int> Remind(TaskOrchestrationContext context, int n)
    {
        var (counter, now) = (CounterId(context.InstanceId), context.CurrentUtcDateTime);
        await context.Entities.SignalEntityAsync(counter, "add", 100, new() { SignalTime = now.AddDays(30) });
        await context.Entities.SignalEntityAsync(counter, "add", 1, new() { SignalTime = now.AddMilliseconds(300) });
        return await context.CallActivityAsync<int>("Increment", n);
    }

    private static Task<int> Changing(TaskOrchestrationContext context, int n) =>
        context.CallActivityAsync<int>(context.IsReplaying ? "Echo" : "Increment", n);

    private static EntityInstanceId CounterId(string key) => new(nameof(Counter), key);

    private static async Task<string> Describe(Task<int> task)
    {
        static string Caught(TaskFailureDetails failure) =>
            failure.InnerFailure is { } inner ? Caught(inner) : $"caught {failure.ErrorType}: {failure.ErrorMessage}";
        try
        {
            return $"returned {await task}";
        }
        catch (TaskFailedException error)
        {
            return Caught(error.FailureDetails);
        }
        catch (EntityOperationFailedException error)
        {
            return Caught(error.FailureDetails);
        }
    }

    private sealed class Counter : TaskEntity<int>
    {
        public int Add(int amount)
        {
            Console.WriteLine($"executing counter {Context.Id.Key}");
            return State += amount;
        }

        public void Relay(int amount)
        {
            Context.SignalEntity(Context.Id, "add", amount, new() { SignalTime = DateTime.UtcNow.AddMilliseconds(300) });
            Context.ScheduleNewOrchestration(nameof(Sequence), amount, new(Context.Id.Key));
        }

        public void Fail() => throw new InvalidDataException("counter refused");
    }
}

using Microsoft.Azure.WebJobs;
using Microsoft.Azure.WebJobs.Extensions.DurableTask;

namespace Outlast.FunctionHost.Functions;

/// <summary>The scenarios' functions for the in-process model.</summary>
public static class InProcessFunctions
{
    [FunctionName(nameof(Increment))]
    public static int Increment([ActivityTrigger] int n) => n + 1;

    [FunctionName(nameof(Echo))]
    public static string Echo([ActivityTrigger] string text) => text;

    [FunctionName(nameof(RunJob))]
    public static int RunJob([ActivityTrigger] Job job) => job.Run();

    [FunctionName(nameof(Step))]
    public static string Step([ActivityTrigger] string text) => ScriptStep.Run(text);

    [FunctionName(nameof(Hang))]
    public static Task Hang([ActivityTrigger] int n) => Task.Delay(Timeout.Infinite);

    [FunctionName(nameof(Counter))]
    public static void Counter([EntityTrigger] IDurableEntityContext context)
    {
        switch (context.OperationName)
        {
            case "add":
                context.SetState(context.GetState<int>() + context.GetInput<int>());
                context.Return(context.GetState<int>());
                break;
            case "relay":
                context.SignalEntity(context.EntityId, DateTime.UtcNow.AddMilliseconds(300), "add", context.GetInput<int>());
                context.StartNewOrchestration(nameof(Sequence), context.GetInput<int>(), context.EntityKey);
                break;
            case "delete":
                context.DeleteState();
                break;
            default:
                throw new InvalidDataException("counter refused");
        }
    }

    [FunctionName(nameof(Order))]
    public static async Task<int> Order([OrchestrationTrigger] IDurableOrchestrationContext context)
    {
        var n = await context.CallActivityAsync<int>(nameof(Increment), context.GetInput<int>());
        await context.CreateTimer(context.CurrentUtcDateTime.AddMilliseconds(100), default);
        context.SetCustomStatus("waiting");
        n += await context.WaitForExternalEvent<int>("Approval");
        context.SetCustomStatus(null);
        return await context.CallEntityAsync<int>(CounterId(context.InstanceId), "add", n);
    }

    [FunctionName(nameof(Sequence))]
    public static async Task<int> Sequence([OrchestrationTrigger] IDurableOrchestrationContext context)
    {
        var n = 0;
        while (n < context.GetInput<int>())
        {
            n = await context.CallActivityAsync<int>(nameof(Increment), n);
        }
        return n;
    }

    /// <summary>Joins the results of its steps: <c>wait</c>, <c>remind</c>, <c>child:STEP,STEP</c>, or the input of an activity.</summary>
    [FunctionName(nameof(Script))]
    public static async Task<string> Script([OrchestrationTrigger] IDurableOrchestrationContext context)
    {
        var results = new List<string>();
        foreach (var step in context.GetInput<string[]>())
        {
            context.SetCustomStatus(step == "wait" ? "waiting" : "working");
            if (step == "remind")
            {
                context.SignalEntity(CounterId(context.InstanceId), context.CurrentUtcDateTime.AddDays(1), "add", 100);
                continue;
            }
            results.Add(step.Split(':') switch
            {
                ["wait"] => $"{await context.WaitForExternalEvent<int>("Approval")}",
                ["child", var steps] => await context.CallSubOrchestratorAsync<string>(nameof(Script), $"{context.InstanceId}-child", steps.Split(',')),
                _ => await context.CallActivityAsync<string>(nameof(Step), step),
            });
        }
        return string.Join(',', results);
    }

    [FunctionName(nameof(FanOut))]
    public static Task<int[]> FanOut([OrchestrationTrigger] IDurableOrchestrationContext context) =>
        Task.WhenAll(Enumerable.Range(0, context.GetInput<int>()).Select(n => context.CallActivityAsync<int>(nameof(Increment), n)));

    [FunctionName(nameof(Replay))]
    public static async Task<bool> Replay([OrchestrationTrigger] IDurableOrchestrationContext context)
    {
        var same = true;
        for (var turn = 0; turn < 3; turn++)
        {
            var text = $"at {context.CurrentUtcDateTime:o} {context.NewGuid()} {new string('x', context.GetInput<int>())}";
            same &= text == await context.CallActivityAsync<string>(nameof(Echo), text);
        }
        return same;
    }

    [FunctionName(nameof(Expense))]
    public static Task<int> Expense([OrchestrationTrigger] IDurableOrchestrationContext context)
    {
        context.SetCustomStatus("waiting");
        return context.WaitForExternalEvent("Approval", TimeSpan.FromDays(context.GetInput<int>()), defaultValue: -1);
    }

    [FunctionName(nameof(Retry))]
    public static Task<int> Retry([OrchestrationTrigger] IDurableOrchestrationContext context) => context.GetInput<Job>() switch
    {
        { Runs: 1 } job => context.CallActivityAsync<int>(nameof(RunJob), job),
        var job => context.CallActivityWithRetryAsync<int>(nameof(RunJob), new(TimeSpan.FromMilliseconds(10), job.Runs), job),
    };

    [FunctionName(nameof(Parent))]
    public static Task<string> Parent([OrchestrationTrigger] IDurableOrchestrationContext context) =>
        Describe(context.CallSubOrchestratorAsync<int>(nameof(Retry), context.GetInput<Job>()));

    [FunctionName(nameof(Forward))]
    public static async Task<int> Forward([OrchestrationTrigger] IDurableOrchestrationContext context) =>
        await context.CallEntityAsync<int>(CounterId(context.InstanceId), "add", 10)
        + await context.CallSubOrchestratorAsync<int>(nameof(Retry), context.GetInput<Job>());

    [FunctionName(nameof(Loop))]
    public static async Task<int> Loop([OrchestrationTrigger] IDurableOrchestrationContext context)
    {
        var job = context.GetInput<Job>();
        context.SignalEntity(CounterId(job.Key), "add", 1);
        var runs = job.Runs % 3 == 1 ? await context.CallActivityAsync<int>(nameof(RunJob), job) : 0;
        if (job.Runs > 1)
        {
            context.ContinueAsNew(job with { Runs = job.Runs - 1 });
        }
        return runs;
    }

    [FunctionName(nameof(Call))]
    public static Task<string> Call([OrchestrationTrigger] IDurableOrchestrationContext context)
    {
        var (key, name, amount) = context.GetInput<Operation>();
        return Describe(context.CallEntityAsync<int>(CounterId(key), name, amount));
    }

    [FunctionName(nameof(Fetch))]
    public static async Task<int> Fetch([OrchestrationTrigger] IDurableOrchestrationContext context) =>
        (int)(await context.CallHttpAsync(HttpMethod.Get, new Uri(context.GetInput<string>()))).StatusCode;

    [FunctionName(nameof(Locked))]
    public static async Task<int> Locked([OrchestrationTrigger] IDurableOrchestrationContext context)
    {
        var counter = CounterId(context.GetInput<string>());
        int total;
        using (await context.LockAsync(counter, CounterId(context.InstanceId)))
        {
            context.SetCustomStatus("waiting");
            total = await context.CallEntityAsync<int>(counter, "add", await context.WaitForExternalEvent<int>("Approval"));
        }
        return await context.CallActivityAsync<int>(nameof(Increment), total);
    }

    [FunctionName(nameof(Collect))]
    public static async Task<int[]> Collect([OrchestrationTrigger] IDurableOrchestrationContext context)
    {
        var items = context.GetInput<int[]>();
        context.SetCustomStatus("waiting");
        items = [.. items, await context.WaitForExternalEvent<int>(items is [] ? "First" : "Item")];
        if (items.Length < 6)
        {
            context.ContinueAsNew(items, preserveUnprocessedEvents: true);
        }
        return items;
    }

    [FunctionName(nameof(Remind))]
    public static Task<int> Remind([OrchestrationTrigger] IDurableOrchestrationContext context)
    {
        context.SignalEntity(CounterId(context.InstanceId), context.CurrentUtcDateTime.AddDays(30), "add", 100);
        context.SignalEntity(CounterId(context.InstanceId), context.CurrentUtcDateTime.AddMilliseconds(300), "add", 1);
        return context.CallActivityAsync<int>(nameof(Increment), context.GetInput<int>());
    }

    [FunctionName(nameof(Changing))]
    public static Task Changing([OrchestrationTrigger] IDurableOrchestrationContext context) =>
        context.CallActivityAsync(context.IsReplaying ? nameof(Echo) : nameof(Increment), context.GetInput<int>());

    [FunctionName(nameof(Launch))]
    public static Task<int> Launch([OrchestrationTrigger] IDurableOrchestrationContext context)
    {
        context.StartNewOrchestration(nameof(Sequence), 1, context.GetInput<string>());
        return context.WaitForExternalEvent<int>("Approval");
    }

    [FunctionName(nameof(Backlog))]
    public static Task Backlog([OrchestrationTrigger] IDurableOrchestrationContext context) =>
        Task.WhenAll(Enumerable.Range(0, context.GetInput<int>()).Select(n => context.CallActivityAsync(nameof(Hang), n)));

    [FunctionName(nameof(Gated))]
    public static Task<int[]> Gated([OrchestrationTrigger] IDurableOrchestrationContext context) => Task.WhenAll(
        context.CallActivityAsync<int>(nameof(Pass), context.GetInput<string>()),
        context.CallEntityAsync<int>(new EntityId(nameof(Gate), context.InstanceId), "pass", context.GetInput<string>()));

    [FunctionName(nameof(GatedActivity))]
    public static Task<int> GatedActivity([OrchestrationTrigger] IDurableOrchestrationContext context) =>
        context.CallActivityAsync<int>(nameof(Pass), context.GetInput<string>());

    /// <summary>Returns the process id once the file exists.</summary>
    [FunctionName(nameof(Pass))]
    public static async Task<int> Pass([ActivityTrigger] string path)
    {
        Console.WriteLine("at the gate");
        await Testing.Wait.UntilAsync(() => File.Exists(path));
        return Environment.ProcessId;
    }

    [FunctionName(nameof(Gate))]
    public static async Task Gate([EntityTrigger] IDurableEntityContext context) => context.Return(await Pass(context.GetInput<string>()));

    private static EntityId CounterId(string key) => new(nameof(Counter), key);

    private static async Task<string> Describe(Task<int> task)
    {
        try
        {
            return $"returned {await task}";
        }
        catch (Exception error)
        {
            return $"caught {error.GetBaseException().GetType()}: {error.GetBaseException().Message}";
        }
    }
}

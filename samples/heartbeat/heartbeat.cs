// A worker whose long activity reports its progress, and stops when its result is no longer wanted.
//
// Arguments: [GRPC_ADDRESS [HUB_URL]]

using System.Net.Http.Json;
using Microsoft.DurableTask;
using Microsoft.DurableTask.Worker;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

var address = $"http://{args.FirstOrDefault("localhost:4001")}";
var hubUrl = args.ElementAtOrDefault(1) ?? "http://localhost:4002/api/v1/hubs/default";
using var http = new HttpClient { Timeout = TimeSpan.FromSeconds(5) };
if (Environment.GetEnvironmentVariable("OUTLAST_TOKEN") is { } token)
{
    http.DefaultRequestHeaders.Authorization = new("Bearer", token);
}

// Reports that the activity is alive, and returns whether it should stop.
async Task<bool> Heartbeat(TaskActivityContext context, object progress)
{
    // This SDK does not tell an activity its task id, so the name stands for it.
    var (instance, name) = (Uri.EscapeDataString(context.InstanceId), Uri.EscapeDataString(context.Name));
    try
    {
        using var response = await http.PostAsJsonAsync($"{hubUrl}/instances/{instance}/activities/{name}/heartbeat", new { progress });
        var reply = await response.EnsureSuccessStatusCode().Content.ReadFromJsonAsync<HeartbeatReply>();
        return reply is { Cancelled: true };
    }
    catch (Exception error) when (error is HttpRequestException or TaskCanceledException)
    {
        // A missed heartbeat is no reason to stop.
        Console.Error.WriteLine($"heartbeat failed: {error.Message}");
        return false;
    }
}

async Task<int> Pack(TaskActivityContext context, int boxes)
{
    for (var packed = 0; packed < boxes; packed++)
    {
        if (await Heartbeat(context, new { packed, of = boxes }))
        {
            Console.WriteLine($"stopped packing {context.InstanceId}");
            throw new OperationCanceledException("the result is no longer wanted");
        }
        await Task.Delay(200); // Packs one box.
    }
    return boxes;
}

static void Refund(TaskActivityContext context) => Console.WriteLine($"refunded {context.InstanceId}");

static async Task<string> Order(TaskOrchestrationContext context, int boxes)
{
    try
    {
        await context.CallActivityAsync<int>("pack", boxes);
        return "packed";
    }
    catch (TaskFailedException error)
    {
        await context.CallActivityAsync("refund");
        return $"refunded after {error.FailureDetails.ErrorType}";
    }
}

var builder = Host.CreateEmptyApplicationBuilder(null);
builder.Services.AddDurableTaskWorker(worker => worker.UseGrpc(address).AddTasks(tasks => tasks
    .AddOrchestratorFunc<int, string>("order", Order)
    .AddActivityFunc<int, int>("pack", Pack)
    .AddActivityFunc("refund", Refund)));
await builder.Build().RunAsync();

internal sealed record HeartbeatReply(bool Cancelled);

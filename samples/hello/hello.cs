// Function chaining: three activities in sequence. Completed steps survive a crash of the worker or the server.

using Microsoft.DurableTask;
using Microsoft.DurableTask.Client;
using Microsoft.DurableTask.Worker;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

static string Hello(TaskActivityContext context, string city) => $"Hello {city}!";

static async Task<List<string>> Greet(TaskOrchestrationContext context, string[] cities)
{
    var greetings = new List<string>();
    foreach (var city in cities)
    {
        greetings.Add(await context.CallActivityAsync<string>(nameof(Hello), city));
    }
    return greetings;
}

var address = $"http://{args.FirstOrDefault("localhost:4001")}";
var builder = Host.CreateEmptyApplicationBuilder(null);
builder.Logging.SetMinimumLevel(LogLevel.Warning).AddConsole(log => log.LogToStandardErrorThreshold = LogLevel.Warning);
builder.Services.AddDurableTaskClient(client => client.UseGrpc(address));
builder.Services.AddDurableTaskWorker(worker => worker.UseGrpc(address).AddTasks(tasks => tasks
    .AddOrchestratorFunc<string[], List<string>>(nameof(Greet), Greet)
    .AddActivityFunc<string, string>(nameof(Hello), Hello)));
using var host = builder.Build();
await host.StartAsync();

var client = host.Services.GetRequiredService<DurableTaskClient>();
var id = await client.ScheduleNewOrchestrationInstanceAsync(nameof(Greet), new[] { "Tokyo", "Seattle", "London" });
var instance = await client.WaitForInstanceCompletionAsync(id, getInputsAndOutputs: true);
Console.WriteLine(string.Join('\n', instance.ReadOutputAs<string[]>()!));
await host.StopAsync();

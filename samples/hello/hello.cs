// Function chaining: three activities in sequence. Completed steps survive a crash of the worker or the server.

using Microsoft.DurableTask;
using Microsoft.DurableTask.Client;
using Microsoft.DurableTask.Worker;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

static string SayHello(TaskActivityContext context, string city) => $"Hello {city}!";

static async Task<List<string>> GreetCities(TaskOrchestrationContext context, string[] cities)
{
    var greetings = new List<string>();
    foreach (var city in cities)
    {
        greetings.Add(await context.CallActivityAsync<string>(nameof(SayHello), city));
    }
    return greetings;
}

var address = $"http://{args.FirstOrDefault("localhost:4001")}";
var builder = Host.CreateEmptyApplicationBuilder(null);
builder.Logging.SetMinimumLevel(LogLevel.Warning).AddConsole(log => log.LogToStandardErrorThreshold = LogLevel.Warning);
builder.Services.AddDurableTaskClient(client => client.UseGrpc(address));
builder.Services.AddDurableTaskWorker(worker => worker.UseGrpc(address).AddTasks(tasks => tasks
    .AddOrchestratorFunc<string[], List<string>>(nameof(GreetCities), GreetCities)
    .AddActivityFunc<string, string>(nameof(SayHello), SayHello)));
using var host = builder.Build();
await host.StartAsync();

var client = host.Services.GetRequiredService<DurableTaskClient>();
var id = await client.ScheduleNewOrchestrationInstanceAsync(nameof(GreetCities), new[] { "Tokyo", "Seattle", "London" });
var instance = await client.WaitForInstanceCompletionAsync(id, getInputsAndOutputs: true);
Console.WriteLine(string.Join('\n', instance.ReadOutputAs<string[]>()!));
await host.StopAsync();

// A function app for tests: the published Durable Functions extension in a WebJobs host, driven over standard input.
// App settings are environment variables. The arguments, if any, are the language worker's command.
using Microsoft.Azure.WebJobs;
using Microsoft.Azure.WebJobs.Extensions.DurableTask;
using Microsoft.Azure.WebJobs.Host;
using Microsoft.Azure.WebJobs.Host.Config;
using Microsoft.Azure.WebJobs.Host.Scale;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Newtonsoft.Json.Linq;
using Outlast.DurableFunctions;
using Outlast.FunctionHost;
using Outlast.FunctionHost.Clients;
using Outlast.FunctionHost.Functions;

// With this variable set, the extension assumes a Consumption plan and prints every trace event.
Environment.SetEnvironmentVariable("CONTAINER_NAME", null);
ThreadPool.SetMinThreads(8, 8);

var catalog = new FunctionCatalog();
catalog.Add(typeof(ClientBinding));
if (Environment.GetEnvironmentVariable(QueueStarter.Connection) is not null)
{
    catalog.Add(typeof(QueueStarter));
}
Func<string, JArray, Task<object?>> callClient;
switch (Environment.GetEnvironmentVariable("FUNCTIONS_WORKER_RUNTIME"))
{
    case "dotnet":
        catalog.Add(typeof(InProcessFunctions));
        callClient = InProcessClient.CallAsync;
        break;
    case "dotnet-isolated":
        IsolatedFunctions.Register(new IsolatedWorker(catalog));
        callClient = IsolatedClient.CallAsync;
        break;
    default:
        var worker = new LanguageWorker(new(args[0], args[1..]));
        await worker.RegisterAsync(catalog);
        callClient = worker.CallClientAsync;
        break;
}

var host = await StartHostAsync();
var replaced = Task.CompletedTask;
Console.WriteLine("host ready");
LineRpc.Serve(async (method, arguments) => method switch
{
    "http" => await Webhooks.SendAsync(Extension(), (string)arguments[0]!, (string)arguments[1]!, (string?)arguments[2]),
    "scale" => (await host.Services.GetRequiredService<ITargetScalerManager>().GetTargetScalers().Single().GetScaleResultAsync(new())).TargetWorkerCount,
    "memory" => new { heap = GC.GetTotalMemory(forceFullCollection: true), resident = Environment.WorkingSet },
    "drain" => Drain(),
    "resume-host" => await ResumeAsync(),
    _ => await callClient(method, arguments),
});
await Task.WhenAll(replaced, StopHostAsync(host));

DurableTaskExtension Extension() => host.Services.GetServices<IExtensionConfigProvider>().OfType<DurableTaskExtension>().Single();

// Like /admin/host/drain, which does not wait for the listeners.
object? Drain()
{
    _ = host.Services.GetRequiredService<IDrainModeManager>().EnableDrainModeAsync(default);
    return null;
}

// Like /admin/host/resume, which replaces the drained host within its process.
async Task<object?> ResumeAsync()
{
    var drained = host;
    host = await StartHostAsync();
    replaced = Task.WhenAll(replaced, StopHostAsync(drained));
    return null;
}

async Task<IHost> StartHostAsync()
{
    var hostJson = new ConfigurationBuilder().AddJsonFile(Path.Combine(AppContext.BaseDirectory, "host.json")).Build();
    var started = new HostBuilder()
        .ConfigureAppConfiguration(settings => settings
            .AddInMemoryCollection(hostJson.AsEnumerable().ToDictionary(entry => $"AzureWebJobs:{entry.Key}", entry => entry.Value))
            .AddEnvironmentVariables())
        .ConfigureLogging((context, log) => log
            .AddSimpleConsole(console => console.SingleLine = true)
            .SetMinimumLevel(context.Configuration.GetValue("LogLevel", LogLevel.Warning))
            .AddFilter("Host.Triggers.DurableTask.Outlast", LogLevel.Information))
        .ConfigureWebJobs(jobs => jobs.AddDurableTask().AddAzureStorageQueues().UseWebJobsStartup<OutlastStartup>())
        .ConfigureServices(services => services.AddSingleton<ITypeLocator>(catalog).AddSingleton<IWebHookProvider, Webhooks>())
        .Build();
    await started.StartAsync();
    await started.Services.GetRequiredService<IJobHost>().CallAsync(nameof(ClientBinding.Capture));
    return started;
}

static async Task StopHostAsync(IHost running)
{
    using (running)
    {
        await running.StopAsync();
    }
}

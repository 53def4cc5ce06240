using Microsoft.Azure.WebJobs.Extensions.DurableTask;
using Newtonsoft.Json.Linq;
using Outlast.Testing;

namespace Outlast.FunctionHost;

/// <summary>A Python or JavaScript process that runs functions and client calls with the published library.</summary>
internal sealed class LanguageWorker(ChildProcess process)
{
    private readonly LineRpc rpc = new(process);

    public async Task RegisterAsync(FunctionCatalog catalog)
    {
        await process.WaitForLineAsync("worker ready");
        foreach (var (name, trigger) in (JObject)await rpc.CallAsync("functions"))
        {
            Action<string, Func<string, Task<object?>>> add = (string?)trigger switch
            {
                "orchestrationTrigger" => catalog.Add<OrchestrationTriggerAttribute>,
                "entityTrigger" => catalog.Add<EntityTriggerAttribute>,
                _ => catalog.Add<ActivityTriggerAttribute>,
            };
            add(name, input => InvokeAsync(name, input));
        }
    }

    public async Task<object?> CallClientAsync(string method, JArray arguments) =>
        await rpc.CallAsync("client", ClientBinding.Json, method, arguments);

    private async Task<object?> InvokeAsync(string function, string input)
    {
        try
        {
            return await rpc.CallAsync("invoke", function, input);
        }
        catch (InvalidOperationException error)
        {
            throw FunctionCatalog.WorkerFailure(error.Message);
        }
    }
}

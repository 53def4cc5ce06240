using Microsoft.Azure.WebJobs.Extensions.DurableTask;
using Newtonsoft.Json.Linq;

namespace Outlast.FunctionHost.Clients;

/// <summary>Runs a test's client calls with the in-process client. The arguments are an id, a name and a value.</summary>
internal static class InProcessClient
{
    public static async Task<object?> CallAsync(string method, JArray arguments)
    {
        var client = ClientBinding.Client;
        var (id, name, value) = ((string)arguments[0]!, (string?)arguments[1], arguments[2]);
        switch (method)
        {
            case "status":
                var status = await client.GetStatusAsync(id);
                return new { status = $"{status.RuntimeStatus}", output = status.Output, customStatus = status.CustomStatus };
            case "running":
                var page = await client.ListInstancesAsync(new() { RuntimeStatus = [OrchestrationRuntimeStatus.Running] }, default);
                return page.DurableOrchestrationState.Select(instance => instance.InstanceId);
            case "history":
                return (await client.GetStatusAsync(id, showHistory: true)).History.Select(recorded => recorded["EventType"]);
            case "purge":
                return (await client.PurgeInstanceHistoryAsync(id)).InstancesDeleted;
            case "counter":
                return (await client.ReadEntityStateAsync<int?>(new("Counter", id))).EntityState;
            case "clean":
                return (await client.CleanEntityStorageAsync(true, true, default)).NumberOfOrphanedLocksRemoved;
        }
        await (method switch
        {
            "start" => client.StartNewAsync(name, id, value),
            "raise" => client.RaiseEventAsync(id, name, value),
            "signal" => client.SignalEntityAsync(new EntityId("Counter", id), name, value),
            "suspend" => client.SuspendAsync(id, name),
            "resume" => client.ResumeAsync(id, name),
            "terminate" => client.TerminateAsync(id, name),
            "rewind" => client.RewindAsync(id, name),
            _ => throw new NotSupportedException(method),
        });
        return null;
    }
}

using System.Text.Json.Nodes;
using Microsoft.DurableTask;
using Microsoft.DurableTask.Client;
using Microsoft.DurableTask.Client.Grpc;
using Microsoft.Extensions.Logging.Abstractions;
using Newtonsoft.Json;
using Newtonsoft.Json.Linq;

namespace Outlast.FunctionHost.Clients;

/// <summary>Runs a test's client calls with the isolated model's client, through the extension's local gRPC endpoint.</summary>
internal static class IsolatedClient
{
    private static readonly Lazy<DurableTaskClient> Client = new(() => new GrpcDurableTaskClient(
        "",
        new GrpcDurableTaskClientOptions { Address = (string?)JObject.Parse(ClientBinding.Json)["rpcBaseUrl"], EnableEntitySupport = true },
        NullLogger.Instance));

    public static async Task<object?> CallAsync(string method, JArray arguments)
    {
        var client = Client.Value;
        var (id, name, value) = ((string)arguments[0]!, (string)arguments[1]!, JsonNode.Parse(arguments[2].ToString(Formatting.None)));
        switch (method)
        {
            case "status":
                var status = (await client.GetInstanceAsync(id, getInputsAndOutputs: true))!;
                var output = status.RuntimeStatus == OrchestrationRuntimeStatus.Completed
                    ? LineRpc.Parse(status.SerializedOutput)
                    : status.FailureDetails?.ErrorMessage ?? status.SerializedOutput;
                return new { status = $"{status.RuntimeStatus}", output, customStatus = LineRpc.Parse(status.SerializedCustomStatus) };
            case "running":
                var ids = new List<string>();
                await foreach (var instance in client.GetAllInstancesAsync(new(Statuses: [OrchestrationRuntimeStatus.Running])))
                {
                    ids.Add(instance.InstanceId);
                }
                return ids;
            case "history":
                return (await client.GetOrchestrationHistoryAsync(id)).Select(recorded => $"{recorded.EventType}");
            case "purge":
                return (await client.PurgeInstanceAsync(id)).PurgedInstanceCount;
            case "counter":
                return (await client.Entities.GetEntityAsync<int>(new("Counter", id)))?.State;
            case "clean":
                return (await client.Entities.CleanEntityStorageAsync()).OrphanedLocksReleased;
        }
        await (method switch
        {
            "start" => client.ScheduleNewOrchestrationInstanceAsync(name, value, new StartOrchestrationOptions(id)),
            "wait" => client.WaitForInstanceCompletionAsync(id),
            "raise" => client.RaiseEventAsync(id, name, value),
            "signal" => client.Entities.SignalEntityAsync(new("Counter", id), name, value),
            "suspend" => client.SuspendInstanceAsync(id, name),
            "resume" => client.ResumeInstanceAsync(id, name),
            "terminate" => client.TerminateInstanceAsync(id, name),
            "rewind" => client.RewindInstanceAsync(id, name),
            _ => throw new NotSupportedException(method),
        });
        return null;
    }
}

using Microsoft.Azure.WebJobs;
using Microsoft.Azure.WebJobs.Extensions.DurableTask;

namespace Outlast.FunctionHost;

/// <summary>What a <c>durableClient</c> binding gives to in-process and out-of-process functions.</summary>
public static class ClientBinding
{
    public static IDurableClient Client { get; private set; } = null!;

    public static string Json { get; private set; } = "";

    [NoAutomaticTrigger, FunctionName(nameof(Capture))]
    public static void Capture([DurableClient] IDurableClient client, [DurableClient] string json) => (Client, Json) = (client, json);
}

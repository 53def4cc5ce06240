using Microsoft.Azure.WebJobs;
using Microsoft.Azure.WebJobs.Extensions.DurableTask;

namespace Outlast.FunctionHost.Functions;

public static class QueueStarter
{
    public const string Connection = "OrderQueue";

    [FunctionName(nameof(StartOrder))]
    public static Task StartOrder([QueueTrigger("orders", Connection = Connection)] string id, [DurableClient] IDurableClient client) =>
        client.StartNewAsync("Order", id, 1);
}

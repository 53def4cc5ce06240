using Azure.Storage.Queues;
using Outlast.FunctionHost.Functions;

namespace Outlast.DurableFunctions.Tests.Scenarios;

public sealed class QueueTriggerScenarios(Backend backend) : IClassFixture<Backend>
{
    [Fact]
    public async Task QueueMessageStartsAnOrder()
    {
        using var azurite = new Azurite();
        await azurite.StartAsync();
        var queue = new QueueClient(azurite.ConnectionString, "orders", new() { MessageEncoding = QueueMessageEncoding.Base64 });
        await queue.CreateAsync();
        await queue.SendMessageAsync("from-queue");

        using var app = new FunctionApp("dotnet", [.. backend.Settings, (QueueStarter.Connection, azurite.ConnectionString)]);
        await app.WaitUntilExistsAsync("from-queue");
        await app.FinishOrderAsync("from-queue");
    }
}

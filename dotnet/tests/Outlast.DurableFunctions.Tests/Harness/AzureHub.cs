using Azure.Data.Tables;
using Azure.Storage.Queues;
using DurableTask.AzureStorage;

namespace Outlast.DurableFunctions.Tests.Harness;

public sealed record ToolResult(int ExitCode, string Log)
{
    /// <summary>Returns the log.</summary>
    public string Expect(int exitCode, string text)
    {
        Assert.True(ExitCode == exitCode && Log.Contains(text), $"exit code {ExitCode}: {Log}");
        return Log;
    }
}

/// <summary>The task hub <c>orders</c> on Azurite, and the tool that exports it.</summary>
public sealed class AzureHub : IDisposable
{
    private readonly DirectoryInfo root = Directory.CreateTempSubdirectory("outlast-export-");
    private readonly int partitions;

    public AzureHub(int partitions)
    {
        this.partitions = partitions;
        Library = new(new()
        {
            TaskHubName = "orders",
            StorageAccountClientProvider = new(Azurite.ConnectionString),
            PartitionCount = partitions,
            UseTablePartitionManagement = true,
        });
    }

    public Azurite Azurite { get; } = new();

    /// <summary>The provider's library, as a client.</summary>
    public AzureStorageOrchestrationService Library { get; }

    public (string, string)[] AppSettings => [.. Azurite.ProviderSettings, (FunctionApp.Option + "storageProvider__partitionCount", $"{partitions}")];

    public QueueClient[] ControlQueues => [.. Enumerable.Range(0, partitions).Select(number => Queue($"control-{number:00}"))];

    public QueueClient Queue(string name) => new(Azurite.ConnectionString, $"orders-{name}");

    public TableClient Table(string name) => new(Azurite.ConnectionString, $"orders{name}");

    public string PathOf(string file) => Path.Combine(root.FullName, file);

    public ChildProcess StartTool(string[] arguments, params (string, string)[] settings) => new(
        "dotnet",
        [Path.Combine(AppContext.BaseDirectory, "Outlast.AzureStorageExport.dll"), .. arguments],
        settings.Append(("AzureWebJobsStorage", Azurite.ConnectionString)).ToDictionary());

    public async Task<ToolResult> RunToolAsync(string[] arguments, params (string, string)[] settings)
    {
        using var tool = StartTool(arguments, settings);
        return new(await tool.WaitForExitAsync(), tool.Log);
    }

    public Task<ToolResult> ExportAsync(string file, params string[] options) => RunToolAsync(["export", "orders", "--to", PathOf(file), .. options]);

    /// <summary>Counts visible and invisible messages.</summary>
    public async Task<int> CountControlMessagesAsync() =>
        (await Task.WhenAll(ControlQueues.Select(queue => queue.GetPropertiesAsync()))).Sum(properties => properties.Value.ApproximateMessagesCount);

    /// <summary>Hides the only visible control message, as a delay would. The result makes it visible.</summary>
    public async Task<Func<Task>> HideMessageAsync()
    {
        var received = await Task.WhenAll(ControlQueues.Select(async queue => (queue, (await queue.ReceiveMessagesAsync(2, TimeSpan.FromHours(1))).Value)));
        var (queue, messages) = Assert.Single(received, it => it.Value.Length > 0);
        var message = Assert.Single(messages);
        return () => queue.UpdateMessageAsync(message.MessageId, message.PopReceipt, message.Body, TimeSpan.Zero);
    }

    public void Dispose()
    {
        Library.Dispose();
        Azurite.Dispose();
        root.Delete(recursive: true);
    }
}

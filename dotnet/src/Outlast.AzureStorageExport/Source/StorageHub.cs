using System.IO.Compression;
using System.Runtime.CompilerServices;
using System.Text.RegularExpressions;
using Azure;
using Azure.Data.Tables;
using Azure.Storage.Blobs;
using Azure.Storage.Blobs.Models;
using Azure.Storage.Queues;
using DurableTask.AzureStorage;
using DurableTask.AzureStorage.Partitioning;
using DurableTask.Core.History;

namespace Outlast.AzureStorageExport.Source;

/// <summary>
/// A task hub in a storage account. Only histories are read through the provider's library: its queries first create
/// whatever a hub with default settings would have, which could add partitions to this one.
/// </summary>
internal sealed partial class StorageHub : IDisposable
{
    private readonly AzureStorageOrchestrationService library;
    private readonly TableServiceClient tables;
    private readonly BlobServiceClient blobs;
    private readonly QueueClient workItems;

    private StorageHub(string name, string connectionString, QueueClient workItems, List<QueueClient> control)
    {
        Name = name;
        tables = new(connectionString);
        blobs = new(connectionString);
        library = new(new() { TaskHubName = name, StorageAccountClientProvider = new(connectionString), UseAppLease = false });
        this.workItems = workItems;
        WorkItems = new([workItems], DownloadAsync);
        Control = new(control, DownloadAsync);
    }

    public string Name { get; }

    public string Account => tables.AccountName;

    public HubQueues WorkItems { get; }

    public HubQueues Control { get; }

    private BlobContainerClient LargeMessages => blobs.GetBlobContainerClient($"{Name.ToLowerInvariant()}-largemessages");

    private TableClient Instances => tables.GetTableClient($"{Name}Instances");

    /// <param name="name">The task hub.</param>
    /// <param name="variable">The environment variable that holds the account's connection string.</param>
    /// <param name="cancellation">Ends the wait for the account.</param>
    public static async Task<StorageHub> OpenAsync(string name, string variable, CancellationToken cancellation)
    {
        if (!HubName().IsMatch(name))
        {
            throw new Refusal("the task hub's name must be a letter and 2 to 44 letters or digits\n  Give hubName from host.json.", ExitCode.Usage);
        }
        var connectionString = Environment.GetEnvironmentVariable(variable);
        StorageHub hub;
        var control = new List<QueueClient>();
        QueueServiceClient queues;
        try
        {
            queues = new(connectionString);
            hub = new(name, connectionString!, queues.GetQueueClient($"{name.ToLowerInvariant()}-workitems"), control);
        }
        catch (Exception error) when (error is ArgumentException or FormatException or InvalidOperationException)
        {
            throw new Refusal(
                $"the environment variable {variable} holds no connection string for blobs, queues and tables\n"
                + "  Set it to the storage account's, or name another variable with --storage.",
                ExitCode.Usage);
        }
        await foreach (var queue in queues.GetQueuesAsync(prefix: $"{name.ToLowerInvariant()}-control-", cancellationToken: cancellation))
        {
            control.Add(queues.GetQueueClient(queue.Name));
        }
        return control.Count > 0 ? hub : throw new Refusal(
            $"the storage account {queues.AccountName} has no task hub \"{name}\"\n"
            + "  Its name is hubName in host.json, and the start of the names of its queues.");
    }

    public static bool IsNotFound(Exception? error) =>
        error is RequestFailedException { Status: 404 } || (error is not null && IsNotFound(error.InnerException));

    /// <summary>The account's clock, which decides when messages surface, rounded up to a second.</summary>
    public async Task<DateTime> ReadClockAsync(CancellationToken cancellation) =>
        ((await workItems.GetPropertiesAsync(cancellation)).GetRawResponse().Headers.Date ?? DateTimeOffset.UtcNow).UtcDateTime.AddSeconds(1);

    /// <summary>Refuses while a host holds a partition. Returns when a lease was last written.</summary>
    public async Task<DateTime> CheckStoppedAsync(CancellationToken cancellation)
    {
        var (now, lastHeld) = (await ReadClockAsync(cancellation), DateTime.MinValue);
        await IgnoreMissingAsync(async () =>
        {
            await foreach (var lease in tables.GetTableClient($"{Name}Partitions").QueryAsync<TablePartitionLease>(cancellationToken: cancellation))
            {
                if (lease.CurrentOwner is not null && lease.ExpiresAt > now)
                {
                    throw Running(lease.RowKey);
                }
                lastHeld = new[] { lastHeld, lease.Timestamp?.UtcDateTime ?? default }.Max();
            }
        });
        // Apps with useTablePartitionManagement: false lease blobs instead.
        await IgnoreMissingAsync(async () =>
        {
            await foreach (var blob in blobs.GetBlobContainerClient($"{Name.ToLowerInvariant()}-leases").GetBlobsAsync(cancellationToken: cancellation))
            {
                if (blob.Properties.LeaseState == LeaseState.Leased)
                {
                    throw Running(blob.Name);
                }
                lastHeld = new[] { lastHeld, blob.Properties.LastModified?.UtcDateTime ?? default }.Max();
            }
        });
        return lastHeld;

        Refusal Running(string? partition) => new(
            $"the app of task hub \"{Name}\" is running: a host holds the partition {partition}\n"
            + "  Stop the app in all slots and regions. The leases of a killed host expire within a minute.");
    }

    /// <summary>Lists the rows of the Instances table that match an OData filter.</summary>
    public async IAsyncEnumerable<InstanceRow> ListAsync(string filter, [EnumeratorCancellation] CancellationToken cancellation)
    {
        await foreach (var row in Instances.QueryAsync<TableEntity>(filter, cancellationToken: cancellation))
        {
            yield return new(Unescape(row.PartitionKey), row);
        }
    }

    public async Task<InstanceRow?> FindAsync(string id)
    {
        var key = Unsafe().Replace(id, match => "^/\\#?".IndexOf(match.Value[0]) switch
        {
            0 => "^^",
            > 0 and var position => $"^{position - 1}",
            _ => $"^{(char)(match.Value[0] + 'À')}",
        });
        await foreach (var row in ListAsync(TableClient.CreateQueryFilter($"PartitionKey eq {key}"), default))
        {
            return row;
        }
        return null;
    }

    /// <summary>Returns the latest execution's events, with their large values.</summary>
    public async Task<List<HistoryEvent>> ReadHistoryAsync(string id) =>
        StoredJson.Read<List<HistoryEvent>>(await library.GetOrchestrationHistoryAsync(id, null));

    /// <summary>In the Instances table, a large value is replaced by its blob's URL. A copied account still has the old host in it.</summary>
    public async Task<string?> ResolveAsync(string? value)
    {
        var container = $"/{LargeMessages.Name}/";
        return value?.StartsWith("http", StringComparison.Ordinal) == true
            && value.EndsWith(".json.gz", StringComparison.Ordinal)
            && value.IndexOf(container, StringComparison.Ordinal) is > 0 and var at
            ? await DownloadAsync(Uri.UnescapeDataString(value[(at + container.Length)..]))
            : value;
    }

    public void Dispose() => library.Dispose();

    private static async Task IgnoreMissingAsync(Func<Task> read)
    {
        try
        {
            await read();
        }
        catch (RequestFailedException error) when (error.Status == 404)
        {
            // A hub has only one of the two kinds of lease.
        }
    }

    private static string Unescape(string key) => Escaped().Replace(key, match => match.Value[1] switch
    {
        '^' => "^",
        '0' => "/",
        '1' => "\\",
        '2' => "#",
        '3' => "?",
        var shifted => $"{(char)(shifted - 'À')}",
    });

    [GeneratedRegex(@"\^.", RegexOptions.Singleline)]
    private static partial Regex Escaped();

    [GeneratedRegex(@"[\^/\\#?\p{Cc}]")]
    private static partial Regex Unsafe();

    [GeneratedRegex(@"^[A-Za-z][A-Za-z0-9]{2,44}\z")]
    private static partial Regex HubName();

    private async Task<string> DownloadAsync(string blob)
    {
        using var download = (await LargeMessages.GetBlobClient(blob).DownloadStreamingAsync()).Value;
        using var text = new StreamReader(new GZipStream(download.Content, CompressionMode.Decompress));
        return await text.ReadToEndAsync();
    }
}

/// <summary>A row of the Instances table. It is written after the history, so it can be a turn behind.</summary>
internal sealed record InstanceRow(string Id, TableEntity Columns)
{
    public string? Text(string column) => Columns.GetString(column);

    public DateTime? Time(string column) => Columns.GetDateTimeOffset(column)?.UtcDateTime;
}

using System.Text;
using Newtonsoft.Json;
using Outlast.AzureStorageExport.Source;

namespace Outlast.AzureStorageExport;

/// <summary>
/// Tells the forwarder which of the source's messages an export contains. Messages stay in their queues for a rollback,
/// so it also records each one that has surfaced since. It is JSON Lines, and holds ids only.
/// </summary>
internal sealed class Ledger : IDisposable
{
    private readonly FileStream file;
    private readonly HashSet<string> settled = [];
    private readonly HashSet<string> rebuilt = [];
    private readonly HashSet<string> awaited = [];

    private Ledger(FileStream file, Summary header) => (this.file, Header, Unread) = (file, header, header.Unread);

    public Summary Header { get; }

    /// <summary>Messages that were invisible to the export, that it could not rebuild, and that have not surfaced.</summary>
    public int Unread { get; private set; }

    /// <summary>Messages that surfaced and could not be forwarded.</summary>
    public int Lost { get; private set; }

    public static string PathFor(string export) => $"{export}.ledger";

    public static void Create(string path, Summary header, IEnumerable<string> messageIds, IEnumerable<string> rebuiltKeys)
    {
        using var file = File.Create(path);
        Append(file, [header, .. messageIds.Select(id => new Entry(id)), .. rebuiltKeys.Select(key => new Entry(null, key))]);
    }

    /// <summary>Locks the file for writing, so that a forwarder that could not record a message sends none.</summary>
    public static Ledger Open(string path)
    {
        var file = new FileStream(path, FileMode.Open, FileAccess.ReadWrite, FileShare.None);
        try
        {
            using var text = new StreamReader(file, leaveOpen: true);
            var ledger = new Ledger(file, StoredJson.Read<Summary>(text.ReadLine() ?? ""));
            while (text.ReadLine() is { } line)
            {
                ledger.Apply(StoredJson.Read<Entry>(line));
            }
            return ledger;
        }
        catch (JsonException)
        {
            file.Dispose();
            throw new Refusal($"{path} is not a complete ledger\n  Give the file that the export named. After a crash, delete its last line if that is cut off.");
        }
    }

    public void Dispose() => file.Dispose();

    public bool IsSettled(QueuedMessage message) => settled.Contains(message.Id);

    public bool IsRebuilt(QueuedMessage message) => message.Key is { } key && rebuilt.Contains(key);

    public void Settle(QueuedMessage message, bool isLost)
    {
        // The export counted each rebuilt message once, so a second copy is among the unread ones.
        var wasUnread = message.InsertedAt <= Header.At && !(message.Key is { } key && awaited.Contains(key));
        var entry = new Entry(message.Id, IsRebuilt(message) ? message.Key : null, wasUnread, isLost);
        Append(file, [entry]);
        Apply(entry);
    }

    private static void Append(FileStream file, IEnumerable<object> lines)
    {
        foreach (var line in lines)
        {
            var json = JsonConvert.SerializeObject(line, new JsonSerializerSettings { DefaultValueHandling = DefaultValueHandling.Ignore });
            file.Write(Encoding.UTF8.GetBytes($"{json}\n"));
        }
        file.Flush(flushToDisk: true);
    }

    private void Apply(Entry entry)
    {
        switch (entry)
        {
            case { Message: { } id } when settled.Add(id):
                awaited.Remove(entry.Key ?? "");
                Unread -= entry.WasUnread ? 1 : 0;
                Lost += entry.IsLost ? 1 : 0;
                break;
            case { Message: null, Key: { } key }:
                rebuilt.Add(key);
                awaited.Add(key);
                break;
        }
    }

    public sealed record Summary([property: JsonRequired] string Account, [property: JsonRequired] string Hub, DateTime At, int Unread);

    private sealed record Entry(string? Message, string? Key = null, bool WasUnread = false, bool IsLost = false);
}

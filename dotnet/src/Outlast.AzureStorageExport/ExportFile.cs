using Google.Protobuf;
using Google.Protobuf.Collections;

namespace Outlast.AzureStorageExport;

/// <summary>Writes the lines of an export. The file gets its name only when it is complete.</summary>
internal sealed class ExportFile : IDisposable
{
    private const int PartBytes = 1 << 20;

    private readonly string path;
    private readonly StreamWriter text;
    private readonly X.End end = new();

    public ExportFile(string path, X.Header header)
    {
        this.path = path;
        var options = new FileStreamOptions { Mode = FileMode.CreateNew, Access = FileAccess.Write, Share = FileShare.None };
        if (!OperatingSystem.IsWindows())
        {
            options.UnixCreateMode = UnixFileMode.UserRead | UnixFileMode.UserWrite;
        }
        // A leftover file would keep its permissions.
        File.Delete(PartialPath);
        text = new(PartialPath, options);
        WriteLine(new() { Header = header });
    }

    private string PartialPath => $"{path}.partial";

    public void Add(X.Line line)
    {
        end.Lines++;
        WriteLine(line);
    }

    public void Add(X.Instance instance)
    {
        end.Instances++;
        var parts = new Parts<X.Instance>(instance, number => new() { Id = instance.Id, Part = number });
        parts.Spread(part => part.History);
        parts.Spread(part => part.Inbox);
        parts.Spread(part => part.Activities);
        parts.Spread(part => part.Timers);
        parts.Spread(part => part.Children);
        parts.All.ForEach(part => Add(new X.Line { Instance = part }));
    }

    public void Add(X.Entity entity)
    {
        end.Entities++;
        var parts = new Parts<X.Entity>(entity, number => new() { Id = entity.Id, Part = number });
        parts.Spread(part => part.Queue);
        parts.All.ForEach(part => Add(new X.Line { Entity = part }));
    }

    public void Complete()
    {
        WriteLine(new() { End = end });
        text.Flush();
        ((FileStream)text.BaseStream).Flush(flushToDisk: true);
        text.Dispose();
        File.Move(PartialPath, path);
    }

    public void Dispose()
    {
        try
        {
            text.Dispose();
        }
        finally
        {
            File.Delete(PartialPath);
        }
    }

    private void WriteLine(X.Line line)
    {
        JsonFormatter.Default.Format(line, text);
        text.Write('\n');
    }

    /// <summary>Moves the items of a record's lists, in order, into parts of bounded size.</summary>
    private sealed class Parts<TRecord>(TRecord first, Func<uint, TRecord> create)
    {
        private int bytes;

        public List<TRecord> All { get; } = [first];

        public void Spread<TItem>(Func<TRecord, RepeatedField<TItem>> list)
            where TItem : IMessage
        {
            var items = list(All[0]).ToList();
            list(All[0]).Clear();
            foreach (var item in items)
            {
                var size = item.CalculateSize();
                if (bytes > 0 && bytes + size > PartBytes)
                {
                    All.Add(create((uint)All.Count));
                    bytes = 0;
                }
                list(All[^1]).Add(item);
                bytes += size;
            }
        }
    }
}

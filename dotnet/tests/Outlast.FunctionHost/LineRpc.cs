using System.Collections.Concurrent;
using Newtonsoft.Json;
using Newtonsoft.Json.Linq;
using Outlast.Testing;

namespace Outlast.FunctionHost;

/// <summary>
/// Calls into a child process, one line per message. A request is <c>[id, method, arguments]</c>, and its reply is
/// <c>reply [id, error, result]</c>.
/// </summary>
public sealed class LineRpc
{
    private const string ReplyPrefix = "reply ";
    private static readonly JsonSerializerSettings Settings = new() { DateParseHandling = DateParseHandling.None };

    private readonly ConcurrentDictionary<int, TaskCompletionSource<JToken>> pending = new();
    private readonly TextWriter requests;
    private int lastId;

    public LineRpc(ChildProcess child)
    {
        requests = TextWriter.Synchronized(child.Input);
        child.LineReceived += line =>
        {
            if (line.StartsWith(ReplyPrefix, StringComparison.Ordinal)
                && Parse(line[ReplyPrefix.Length..]) is var reply
                && pending.TryRemove((int)reply[0]!, out var call))
            {
                call.SetResult(reply);
            }
        };
    }

    public static JToken Parse(string? json) => JsonConvert.DeserializeObject<JToken>(json ?? "", Settings) ?? JValue.CreateNull();

    /// <summary>Answers requests concurrently until standard input closes.</summary>
    public static void Serve(Func<string, JArray, Task<object?>> handle)
    {
        while (Console.ReadLine() is { } line)
        {
            var request = (JArray)Parse(line);
            _ = Task.Run(async () =>
            {
                object?[] reply;
                try
                {
                    reply = [request[0], null, await handle((string)request[1]!, (JArray)request[2])];
                }
                catch (Exception error)
                {
                    reply = [request[0], error.Message, null];
                }
                Console.WriteLine(ReplyPrefix + JsonConvert.SerializeObject(reply));
            });
        }
    }

    /// <summary>A failure in the child becomes an <see cref="InvalidOperationException"/>.</summary>
    public async Task<JToken> CallAsync(string method, params object?[] arguments)
    {
        var id = Interlocked.Increment(ref lastId);
        var call = pending[id] = new(TaskCreationOptions.RunContinuationsAsynchronously);
        requests.WriteLine(JsonConvert.SerializeObject(new object[] { id, method, arguments }));
        var reply = await call.Task.WaitAsync(Wait.Limit);
        return (string?)reply[1] is { } error ? throw new InvalidOperationException(error) : reply[2]!;
    }
}

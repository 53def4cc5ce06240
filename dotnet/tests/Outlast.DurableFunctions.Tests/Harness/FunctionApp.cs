using Newtonsoft.Json.Linq;
using Outlast.FunctionHost;

namespace Outlast.DurableFunctions.Tests.Harness;

public sealed record InstanceStatus(string Status, JToken Output, string? CustomStatus);

public sealed record HttpResult(int Status, JToken Body, string? Next);

/// <summary>A process of Outlast.FunctionHost, and the durable client of its language.</summary>
public sealed class FunctionApp : IDisposable
{
    /// <summary>The prefix of app settings that override the <c>durableTask</c> section of host.json.</summary>
    public const string Option = "AzureWebJobs__extensions__durableTask__";

    private Task? ready;

    public FunctionApp(string runtime, params (string Name, string Value)[] settings)
    {
        static string Local(string file) => Path.Combine(AppContext.BaseDirectory, file);
        string[] worker = runtime switch
        {
            "python" => [TestEnvironment.Require("OUTLAST_PYTHON"), "-B", Local("Functions/worker.py")],
            "node" => [TestEnvironment.Require("OUTLAST_NODE"), Local("Functions/worker.mjs"), TestEnvironment.Require("OUTLAST_NPM")],
            _ => [],
        };
        var environment = settings.ToDictionary();
        environment["FUNCTIONS_WORKER_RUNTIME"] = runtime;
        // The extension's local HTTP server would otherwise watch the working directory.
        environment["DOTNET_hostBuilder__reloadConfigOnChange"] = "false";
        Process = new("dotnet", [Local("Outlast.FunctionHost.dll"), .. worker], environment);
        Rpc = new(Process);
    }

    public ChildProcess Process { get; }

    public LineRpc Rpc { get; }

    public static (string, string) ConnectedTo(OutlastNode node) => ("OutlastConnection", $"Endpoint={node.GrpcUrl}");

    public static string NewId() => Guid.NewGuid().ToString("N");

    /// <summary>Returns once each isolated app has run a turn.</summary>
    public static Task RunOrdersUntilAllExecuteAsync(params FunctionApp[] apps) => Wait.UntilAsync(async () =>
    {
        await Task.WhenAll(Enumerable.Range(0, 10).Select(async _ => await apps[0].FinishOrderAsync(await apps[0].StartAsync("Order", 1))));
        return apps.All(app => app.Process.Log.Contains("executing order"));
    });

    public Task<JToken> ClientAsync(string method, string id, string? name = null, object? value = null) => CallAsync(method, id, name, value);

    /// <summary>Calls the extension's HTTP API.</summary>
    public async Task<HttpResult> HttpAsync(string method, string path, string? page = null) =>
        (await CallAsync("http", method, path, page)).ToObject<HttpResult>()!;

    public async Task<string> StartAsync(string orchestrator, object input, string? id = null)
    {
        await ClientAsync("start", id ??= NewId(), orchestrator, input);
        return id;
    }

    /// <summary>Starts an instance, and returns once it waits for an event.</summary>
    public async Task<string> StartWaitingAsync(string orchestrator, object input, string? id = null)
    {
        id = await StartAsync(orchestrator, input, id);
        var status = await Wait.ForAsync(() => StatusAsync(id), status => status is { CustomStatus: "waiting" } or { Status: "Failed" });
        Assert.True(status.Status == "Running", $"{status}");
        return id;
    }

    public async Task<InstanceStatus> StatusAsync(string id) => (await ClientAsync("status", id)).ToObject<InstanceStatus>()!;

    public Task WaitForStatusAsync(string id, string expected) => Wait.ForAsync(() => StatusAsync(id), status => status.Status == expected);

    public Task WaitUntilExistsAsync(string id) => Wait.ForAsync(() => HttpAsync("GET", $"instances/{id}"), response => response.Status != 404);

    public async Task<T> OutputAsync<T>(string id, string expected = "Completed")
    {
        var status = await Wait.ForAsync(() => StatusAsync(id), status => status.Status is "Completed" or "Failed" or "Terminated");
        Assert.True(status.Status == expected, $"{status}");
        return status.Output.ToObject<T>()!;
    }

    public async Task<T> RunAsync<T>(string orchestrator, object input, string? id = null) =>
        await OutputAsync<T>(await StartAsync(orchestrator, input, id));

    public Task ApproveAsync(string id) => ClientAsync("raise", id, "Approval", 40);

    /// <summary>Approves an order whose input was 1. Any step that is lost or repeated changes the result.</summary>
    public async Task FinishOrderAsync(string id)
    {
        await ApproveAsync(id);
        Assert.Equal(42, await OutputAsync<int>(id));
    }

    public Task WaitForCounterAsync(string key, int? expected) =>
        Wait.ForAsync(async () => (int?)await ClientAsync("counter", key), value => value == expected);

    /// <summary>Enables drain mode, and returns once the provider has detached.</summary>
    public async Task DrainAsync()
    {
        await BeginDrainAsync();
        await Process.WaitForLineAsync("This host takes no more work");
    }

    public Task BeginDrainAsync() => CallAsync("drain");

    /// <summary>Ends drain mode.</summary>
    public Task ResumeAsync() => CallAsync("resume-host");

    public void Dispose() => Process.Dispose();

    private async Task<JToken> CallAsync(string method, params object?[] arguments)
    {
        await (ready ??= Process.WaitForLineAsync("host ready"));
        return await Rpc.CallAsync(method, arguments);
    }
}

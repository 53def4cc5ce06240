namespace Outlast.Testing;

/// <summary>An Outlast node on loopback. It keeps its addresses and data across restarts.</summary>
public sealed class OutlastNode : IDisposable
{
    private static readonly HttpClient Http = new(new SocketsHttpHandler { UseProxy = false });
    private ChildProcess? process;

    public OutlastNode()
    {
        Settings["node.data_dir"] = DataDirectory;
        Settings["grpc.listen"] = NewAddress();
        Settings["http.listen"] = NewAddress();
    }

    /// <summary>Settings for the next start, by their names in the configuration file.</summary>
    public Dictionary<string, string> Settings { get; } = [];

    /// <summary>A temporary directory that is deleted with the node.</summary>
    public string Root { get; } = Directory.CreateTempSubdirectory("outlast-").FullName;

    public string DataDirectory => Path.Combine(Root, "data");

    public string GrpcUrl => $"http://{Settings["grpc.listen"]}";

    public string HttpUrl => $"http://{Settings["http.listen"]}";

    /// <summary>Available after <see cref="EnableTlsAsync"/>.</summary>
    public string TlsGrpcUrl => $"https://{Settings["grpc.listen_tls"]}";

    public string CaFile => Path.Combine(Root, "ca.pem");

    public string Log => process?.Log ?? "";

    private static string Binary => TestEnvironment.Require("OUTLAST_BINARY");

    /// <summary>Runs <c>outlast serve</c>, and waits until the node is ready.</summary>
    public async Task StartAsync(params string[] arguments)
    {
        var variables = Settings.ToDictionary(
            setting => "OUTLAST_" + setting.Key.Replace(".", "__").ToUpperInvariant(), setting => setting.Value);
        var started = process = new ChildProcess(Binary, ["serve", .. arguments], variables);
        await Wait.UntilAsync(() => started.HasExited() ? throw new InvalidOperationException(Log) : IsReadyAsync());
    }

    /// <summary>Makes this the first node of a cluster. Call it before the first start.</summary>
    public Task InitClusterAsync(string name) =>
        RunOfflineAsync("cluster", "init", "--name", name, "--address", NewAddress());

    /// <summary>Starts the node as a new member of another node's cluster.</summary>
    public async Task JoinAsync(OutlastNode first, string name) =>
        await StartAsync("--join", await first.RunOfflineAsync("cluster", "token"), "--name", name, "--address", NewAddress());

    /// <summary>Adds a gRPC listener that requires TLS and a token. Call it before the first start.</summary>
    public async Task EnableTlsAsync()
    {
        await InitClusterAsync("secured");
        await RunOfflineAsync("cluster", "certificate", "127.0.0.1", "--out", Root);
        Settings["grpc.listen_tls"] = NewAddress();
        Settings["tls.certificate"] = Path.Combine(Root, "server.pem");
        Settings["tls.key"] = Path.Combine(Root, "server.key");
    }

    /// <summary>Runs a command that must succeed against this node, and returns its standard output.</summary>
    public Task<string> CliAsync(params string[] arguments) => ChildProcess.RunAsync(Binary, [.. arguments, "--server", HttpUrl]);

    /// <summary>Returns the node's metrics in the Prometheus text format.</summary>
    public Task<string> MetricsAsync() => Http.GetStringAsync($"{HttpUrl}/metrics");

    public void Kill() => process?.Dispose();

    public void Dispose()
    {
        Kill();
        Directory.Delete(Root, recursive: true);
    }

    private static string NewAddress() => $"127.0.0.1:{TestEnvironment.ReservePort()}";

    private Task<string> RunOfflineAsync(params string[] arguments) =>
        ChildProcess.RunAsync(Binary, [.. arguments, "--data", DataDirectory]);

    private async Task<bool> IsReadyAsync()
    {
        try
        {
            using var response = await Http.GetAsync($"{HttpUrl}/readyz");
            return response.IsSuccessStatusCode;
        }
        catch (HttpRequestException)
        {
            return false;
        }
    }
}

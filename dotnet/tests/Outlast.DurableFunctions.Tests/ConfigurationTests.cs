using Microsoft.Azure.WebJobs.Extensions.DurableTask;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Testing;
using Microsoft.Extensions.Options;

namespace Outlast.DurableFunctions.Tests;

/// <summary>Each mistake yields one log line with its remedy, and never the token.</summary>
public sealed class ConfigurationTests(ConfigurationTests.Server server) : IClassFixture<ConfigurationTests.Server>
{
    private readonly FakeLoggerProvider logs = new();
    private readonly DurableTaskOptions options = new() { HubName = "orders" };

    private IEnumerable<string> Problems => logs.Collector.GetSnapshot().Where(record => record.Level >= LogLevel.Warning).Select(record => record.Message);

    [Theory]
    [InlineData(null, "'OutlastConnection' is missing")]
    [InlineData("Token=secret", "has no Endpoint")]
    [InlineData("Endpoint=localhost:4001", "invalid Endpoint")]
    [InlineData("Endpoint=https://user:secret@localhost", "invalid Endpoint")]
    [InlineData("Endpoint={open},Token=secret", "invalid Endpoint")]
    [InlineData("Endpoint={open};secret", "key in part 2")]
    [InlineData("Endpoint={open};Tokn=secret", "keys Endpoint, Token, CaFile, App")]
    [InlineData("Endpoint={open};endpoint={open}", "key in part 2")]
    [InlineData("Endpoint={open};Token=secret App=shop", "missing semicolon")]
    [InlineData("Endpoint=http://west.invalid:4001;Token=secret", "Use https")]
    [InlineData("Endpoint={tls};CaFile={ca}.missing", "CaFile that cannot be read")]
    [InlineData("Endpoint={tls};TokenFile=secret", "TokenFile that cannot be read")]
    [InlineData("Endpoint={tls};TokenFile={ca};Token=secret", "Remove one")]
    [InlineData("Endpoint={open};FunctionApp=secret", "List slots such as shop/staging")]
    public void InvalidConnectionStringStopsTheStart(string? connection, string expected)
    {
        using var factory = Factory(connection);
        var error = Assert.Throws<InvalidOperationException>(factory.GetDurabilityProvider);
        Assert.Contains(expected, Assert.Single(Problems));
        Assert.DoesNotContain("secret", error.ToString());
    }

    [Theory]
    [InlineData("orders", "Endpoint={closed}", "Check that the node is running")]
    [InlineData("orders", "Endpoint={http}", "port of its gRPC listener")]
    [InlineData("orders", "Endpoint={tls}", "CaFile must hold")]
    [InlineData("orders", "Endpoint={tls};CaFile={ca}", "Set Token in the app setting 'OutlastConnection'")]
    [InlineData("orders", "Endpoint={tls};CaFile={ca};Token=secret", "Set Token in the app setting 'OutlastConnection'")]
    [InlineData("orders", "Endpoint={tls};CaFile={ca};Token={client}", "needs the roles worker and client")]
    [InlineData("orders", "Endpoint={open};App=staging", "Use the owning app's Token or App")]
    [InlineData("odrers", "Endpoint={open}", "run `outlast hub create odrers`")]
    public async Task FailedConnectionIsExplained(string hub, string connection, string expected)
    {
        options.HubName = hub;
        // A node admits any app until it has read a new hub's lease. The first refusal shows that it has.
        await ConnectUntilRefusedAsync(app: null);
        logs.Collector.Clear();
        var log = await ConnectUntilRefusedAsync(app: null);
        logs.Collector.Clear();
        log += await ConnectUntilRefusedAsync(app: "shop");
        Assert.DoesNotContain("Connected", log);
        Assert.DoesNotContain("secret", log);
        Assert.DoesNotContain(server.ClientToken, log);

        async Task<string> ConnectUntilRefusedAsync(string? app)
        {
            using var factory = Factory(connection, app);
            await factory.GetDurabilityProvider().StartAsync();
            var lines = await WaitForLogAsync(expected);
            await factory.GetDurabilityProvider().StopAsync();
            return lines;
        }
    }

    [Theory]
    [InlineData("")]
    [InlineData(";FunctionApp=shop/canary,shop-test/staging")]
    public async Task UnlistedSlotIsPassive(string key)
    {
        const string Remedy = "add FunctionApp=shop/staging to the app setting 'OutlastConnection'";
        using var factory = Factory("Endpoint={open};App=shop" + key, "shop", "staging");
        await factory.GetDurabilityProvider().StartAsync();
        var error = await Assert.ThrowsAsync<InvalidOperationException>(factory.GetDurabilityProvider().MakeCurrentAppPrimaryAsync);
        await factory.GetDurabilityProvider().StopAsync();
        Assert.Contains(Remedy, error.Message);
        Assert.Contains(Remedy, Assert.Single(Problems));
    }

    [Theory]
    [InlineData(null, null, "")]
    [InlineData("Shop", null, "")]
    [InlineData("shop", "Production", "")]
    [InlineData("shop", "production", ";FunctionApp=shop/staging")]
    [InlineData("shop", "staging", ";FunctionApp=shop/canary, Shop/Staging")]
    public async Task ProductionOrListedSlotConnects(string? app, string? slot, string key)
    {
        using var factory = Factory("Endpoint={open};App=shop" + key, app, slot);
        await factory.GetDurabilityProvider().StartAsync();
        await WaitForLogAsync("Connected to task hub 'orders'");
        Assert.Empty(Problems);
    }

    [Fact]
    public async Task MissingHubIsReportedOnceAndUsedWhenItAppears()
    {
        options.HubName = "late";
        // The third endpoint is reported only after the first two have failed in the same way.
        using var factory = Factory("Endpoint={open},{open},{closed}");
        await factory.GetDurabilityProvider().StartAsync();
        await WaitForLogAsync("Check that the node is running");
        await server.Node.CliAsync("hub", "create", "late");
        await WaitForLogAsync("Connected to task hub 'late'");
        Assert.Single(Problems, problem => problem.Contains("outlast hub create late"));
    }

    [Fact]
    public async Task RenewedTokenFileIsUsedWithoutARestart()
    {
        var path = Path.Combine(server.Node.Root, "token");
        File.WriteAllText(path, "expired");
        using var factory = Factory("Endpoint={tls};CaFile={ca};TokenFile=" + path);
        Task ReadAsync() => factory.GetDurabilityProvider().GetOrchestrationStateAsync("order", allExecutions: false);
        await Assert.ThrowsAsync<UnauthorizedAccessException>(ReadAsync);
        File.WriteAllText(path, server.ClientToken + "\n");
        await ReadAsync();
        File.Delete(path);
        await ReadAsync();
    }

    [Fact]
    public async Task DeniedClientCallNamesTheRole()
    {
        using var factory = Factory("Endpoint={tls};CaFile={ca};Token={client}");
        var error = await Assert.ThrowsAsync<UnauthorizedAccessException>(() => factory.GetDurabilityProvider().PurgeInstanceHistoryByInstanceId("order"));
        Assert.Contains("operator", error.Message);
    }

    [Fact]
    public void HubNameOutsideAsciiIsRefused()
    {
        options.HubName = "aufträge";
        using var factory = Factory("Endpoint={open}");
        Assert.Throws<InvalidOperationException>(factory.GetDurabilityProvider);
        Assert.Contains("Correct hubName", Assert.Single(Problems));
    }

    [Fact]
    public void ExtendedSessionsAreRefused()
    {
        options.ExtendedSessionsEnabled = true;
        using var factory = Factory("Endpoint={open}");
        Assert.Throws<InvalidOperationException>(factory.GetDurabilityProvider);
        Assert.Contains("Remove extendedSessionsEnabled", Assert.Single(Problems));
    }

    [Fact]
    public void OptionOfAnotherProviderIsReportedOnce()
    {
        options.StorageProvider["partitionCount"] = 8;
        using var factory = Factory("Endpoint={open}");
        Assert.NotSame(factory.GetDurabilityProvider(), factory.GetDurabilityProvider(new() { TaskHub = "other" }));
        Assert.Contains("ignores storageProvider.partitionCount", Assert.Single(Problems));
    }

    private Task<string> WaitForLogAsync(string text) =>
        Wait.ForAsync(() => Task.FromResult(string.Join('\n', logs.Collector.GetSnapshot())), log => log.Contains(text));

    private OutlastProviderFactory Factory(string? template, string? app = null, string? slot = null)
    {
        var connection = template?
            .Replace("{open}", server.Node.GrpcUrl)
            .Replace("{http}", server.Node.HttpUrl)
            .Replace("{tls}", server.Node.TlsGrpcUrl)
            .Replace("{closed}", $"http://127.0.0.1:{TestEnvironment.ReservePort()}")
            .Replace("{ca}", server.Node.CaFile)
            .Replace("{client}", server.ClientToken);
        var settings = new ConfigurationBuilder()
            .AddInMemoryCollection([new("OutlastConnection", connection), new("WEBSITE_SITE_NAME", app), new("WEBSITE_SLOT_NAME", slot)])
            .Build();
        return new(Options.Create(options), new WebJobsConnectionInfoProvider(settings), new LoggerFactory([logs]));
    }

    public sealed class Server : IAsyncLifetime
    {
        public OutlastNode Node { get; } = new();

        public string ClientToken { get; private set; } = "";

        public async Task InitializeAsync()
        {
            await Node.EnableTlsAsync();
            await Node.StartAsync();
            await Node.CliAsync("hub", "create", "orders", "--app", "shop");
            ClientToken = await Node.CliAsync("credential", "create", "reader", "--role", "client");
        }

        public Task DisposeAsync() => Task.Run(Node.Dispose);
    }
}

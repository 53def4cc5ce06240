using System.Security.Cryptography.X509Certificates;
using Grpc.Net.Client;

namespace Outlast.Sdk.Tests;

public sealed class TlsTests : SdkTest
{
    private string token = "";

    public override async Task InitializeAsync()
    {
        await Node.EnableTlsAsync();
        await base.InitializeAsync();
        await Node.CliAsync("hub", "create", "orders");
        token = await Node.CliAsync("credential", "create", "shop", "--role", "worker", "--role", "client", "--for-hub", "orders");
    }

    [Fact]
    public async Task WorkerAndClientRunOnTheHubOfTheirToken()
    {
        Activity("Greet", (string name) => $"hello {name}");
        Orchestration("Greeting", context => context.CallActivityAsync<string>("Greet", "ann"));
        var channel = ConnectSecurely("orders", token);
        await StartWorkerAsync(worker => worker.UseGrpc(channel));
        Client = NewClient(channel);
        Assert.Equal("hello ann", await RunAsync<string>("Greeting"));
    }

    [Fact]
    public async Task WrongTokenHubOrRoleIsRefused()
    {
        DurableTaskClient As(string hub, string secret) => NewClient(ConnectSecurely(hub, secret));
        Assert.Null(await As("orders", token).GetInstanceAsync("a"));
        Assert.Equal(StatusCode.Unauthenticated, await RefusalAsync(() => As("orders", "wrong").GetInstanceAsync("a")));
        Assert.Equal(StatusCode.PermissionDenied, await RefusalAsync(() => As("default", token).GetInstanceAsync("a")));
        Assert.Equal(StatusCode.PermissionDenied, await RefusalAsync(() => As("orders", token).PurgeInstanceAsync("a")));
    }

    private GrpcChannel ConnectSecurely(string hub, string secret)
    {
        var trust = new X509ChainPolicy { TrustMode = X509ChainTrustMode.CustomRootTrust, RevocationMode = X509RevocationMode.NoCheck };
        trust.CustomTrustStore.ImportFromPemFile(Node.CaFile);
        var credentials = CallCredentials.FromInterceptor((_, metadata) =>
        {
            metadata.Add("taskhub", hub);
            metadata.Add("authorization", $"Bearer {secret}");
            return Task.CompletedTask;
        });
        return Connect(Node.TlsGrpcUrl, new()
        {
            HttpHandler = new SocketsHttpHandler { UseProxy = false, SslOptions = { CertificateChainPolicy = trust } },
            Credentials = ChannelCredentials.Create(ChannelCredentials.SecureSsl, credentials),
        });
    }
}

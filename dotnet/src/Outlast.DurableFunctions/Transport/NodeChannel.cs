using System.Security.Cryptography.X509Certificates;
using Grpc.Net.Client;

namespace Outlast.DurableFunctions.Transport;

/// <summary>The gRPC clients for one node.</summary>
internal sealed class NodeChannel : IDisposable
{
    private readonly GrpcChannel channel;

    public NodeChannel(Uri endpoint, X509Certificate2Collection? trustedCas)
    {
        var handler = new SocketsHttpHandler
        {
            ConnectTimeout = TimeSpan.FromSeconds(10),
            // Detects a node that stops responding without closing its connections.
            KeepAlivePingDelay = TimeSpan.FromSeconds(5),
            KeepAlivePingTimeout = TimeSpan.FromSeconds(15),
            EnableMultipleHttp2Connections = true,
            UseProxy = !endpoint.IsLoopback,
        };
        if (trustedCas is not null)
        {
            // A cluster's CA publishes no revocation list.
            var policy = new X509ChainPolicy { TrustMode = X509ChainTrustMode.CustomRootTrust, RevocationMode = X509RevocationMode.NoCheck };
            policy.CustomTrustStore.AddRange(trustedCas);
            handler.SslOptions.CertificateChainPolicy = policy;
        }
        channel = GrpcChannel.ForAddress(endpoint, new()
        {
            HttpHandler = handler,
            DisposeHttpClient = true,
            MaxReceiveMessageSize = null,
            MaxReconnectBackoff = TimeSpan.FromSeconds(1),
        });
        Endpoint = endpoint;
        Hub = new(channel);
        Lease = new(channel);
        Worker = new(channel);
    }

    public Uri Endpoint { get; }

    public P.TaskHubSidecarService.TaskHubSidecarServiceClient Hub { get; }

    public P.AppLease.AppLeaseClient Lease { get; }

    public P.WorkerStream.WorkerStreamClient Worker { get; }

    public void Dispose() => channel.Dispose();
}

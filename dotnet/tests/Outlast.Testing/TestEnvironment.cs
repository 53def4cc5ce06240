using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using System.Reflection;

namespace Outlast.Testing;

/// <summary>Paths and ports for tests.</summary>
public static class TestEnvironment
{
    private static readonly ConcurrentBag<UdpClient> Reservations = [];

    public static string RepositoryRoot { get; } = typeof(TestEnvironment).Assembly
        .GetCustomAttributes<AssemblyMetadataAttribute>().Single(entry => entry.Key == nameof(RepositoryRoot)).Value!;

    public static string Require(string variable) => Environment.GetEnvironmentVariable(variable)
        ?? throw new InvalidOperationException($"{variable} is not set. Run these tests with: cargo xtask test dotnet");

    /// <summary>
    /// Returns a loopback TCP port that stays free while its server restarts: it is below the ephemeral range, and
    /// holding the UDP port of the same number keeps other test processes from choosing it.
    /// </summary>
    public static int ReservePort()
    {
        for (var attempt = 1; ; attempt++)
        {
            var address = new IPEndPoint(IPAddress.Loopback, Random.Shared.Next(10_000, 15_000));
            try
            {
                Reservations.Add(new UdpClient(address));
                using var probe = new Socket(address.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
                probe.Bind(address);
                return address.Port;
            }
            catch (SocketException) when (attempt < 100)
            {
                // The port is in use.
            }
        }
    }
}

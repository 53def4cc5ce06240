using System.Diagnostics;

namespace Outlast.DurableFunctions.Tests;

/// <summary>Measurements outside the test gate: <c>dotnet run -c Release -- throughput|failover|backlog</c>.</summary>
internal static class Benchmarks
{
    public static Task Main(string[] arguments) => arguments switch
    {
        ["throughput"] => ThroughputAsync(),
        ["failover"] => FailoverAsync(),
        ["backlog"] => BacklogAsync(),
        _ => throw new ArgumentException("Name a benchmark: throughput, failover or backlog."),
    };

    /// <summary>Five-activity sequences with 20 in flight, alternating between the providers.</summary>
    private static async Task ThroughputAsync()
    {
        using var backend = new Backend();
        using var azurite = new Azurite();
        await Task.WhenAll(backend.InitializeAsync(), azurite.StartAsync());
        using var onOutlast = new FunctionApp("dotnet", FunctionApp.ConnectedTo(backend.Node));
        using var onAzurite = new FunctionApp("dotnet", azurite.ProviderSettings);
        foreach (var round in new[] { "warm-up", "1", "2", "3" })
        {
            var (ours, theirs) = (await RateAsync(onOutlast), await RateAsync(onAzurite));
            Console.WriteLine($"{round}: Outlast {ours:F1}/s, Azure Storage on Azurite {theirs:F1}/s, ratio {ours / theirs:F1}");
        }

        static async Task<double> RateAsync(FunctionApp app)
        {
            var (clock, count) = (Stopwatch.StartNew(), 0);
            await Task.WhenAll(Enumerable.Range(0, 20).Select(async _ =>
            {
                for (; clock.Elapsed.TotalSeconds < 15; Interlocked.Increment(ref count))
                {
                    Assert.Equal(5, await app.RunAsync<int>("Sequence", 5));
                }
            }));
            return count / clock.Elapsed.TotalSeconds;
        }
    }

    /// <summary>The time until the standby app runs an order.</summary>
    private static async Task FailoverAsync()
    {
        using var sites = new TwoSites();
        await sites.StartAsync();
        using var west = new FunctionApp("dotnet-isolated", FunctionApp.ConnectedTo(sites.West));
        await west.StartWaitingAsync("Order", 1);
        using var east = new FunctionApp("dotnet-isolated", FunctionApp.ConnectedTo(sites.East));
        await east.StartWaitingAsync("Order", 1);
        foreach (var standby in new[] { east, west, east, west })
        {
            await MeasureAsync("makeprimary", standby, async () => Assert.Equal(200, (await standby.HttpAsync("POST", "makeprimary")).Status));
        }
        await MeasureAsync("primary killed", east, () => Task.Run(west.Dispose));

        static async Task MeasureAsync(string cause, FunctionApp standby, Func<Task> trigger)
        {
            var clock = Stopwatch.StartNew();
            await trigger();
            await standby.Process.WaitForLineAsync($"executing order {await standby.StartAsync("Order", 1)}");
            Console.WriteLine($"{cause}: {clock.Elapsed.TotalSeconds:F1} s");
        }
    }

    /// <summary>The host's memory while it works off 100,000 pending instances.</summary>
    private static async Task BacklogAsync()
    {
        using var backend = new Backend();
        await backend.InitializeAsync();
        using var http = new HttpClient { BaseAddress = new($"{backend.Node.HttpUrl}/runtime/webhooks/durabletask/") };
        await Parallel.ForAsync(0, 100_000, new ParallelOptions { MaxDegreeOfParallelism = 64 }, async (_, cancellation) =>
        {
            using var response = await http.PostAsync("orchestrators/Sequence?taskHub=orders", new StringContent("1"), cancellation);
            response.EnsureSuccessStatusCode();
        });
        using var app = new FunctionApp("dotnet", FunctionApp.ConnectedTo(backend.Node));
        var clock = Stopwatch.StartNew();
        while ((await app.HttpAsync("GET", "instances?runtimeStatus=Pending,Running&top=1")).Body.Any())
        {
            var memory = await app.Rpc.CallAsync("memory");
            Console.WriteLine($"{clock.Elapsed.TotalSeconds:F0} s: live heap {(long)memory["heap"]! >> 20} MiB, resident {(long)memory["resident"]! >> 20} MiB");
            await Task.Delay(TimeSpan.FromSeconds(10));
        }
    }
}

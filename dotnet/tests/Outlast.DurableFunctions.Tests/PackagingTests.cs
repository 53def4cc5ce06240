using System.Reflection;
using Newtonsoft.Json.Linq;

namespace Outlast.DurableFunctions.Tests;

/// <summary>Builds apps outside the repository against the packages.</summary>
public sealed class PackagingTests : IDisposable
{
    private static readonly string Solution = Path.Combine(TestEnvironment.RepositoryRoot, "dotnet");
    private readonly DirectoryInfo root = Directory.CreateTempSubdirectory("outlast-packaging-");

    private readonly Dictionary<string, string> environment = new()
    {
        // A build server would outlive the test and keep its output open.
        ["MSBUILDDISABLENODEREUSE"] = "1",
        ["UseSharedCompilation"] = "false",
        // These only save time.
        ["RunAnalyzers"] = "false",
        ["DOTNET_TieredPGO"] = "0",
        ["NUGET_XMLDOC_MODE"] = "skip",
    };

    [Fact]
    public async Task AppsListTheProviderAmongTheirExtensions()
    {
        var feed = root.CreateSubdirectory("feed").FullName;
        var configuration = typeof(OutlastStartup).Assembly.GetCustomAttribute<AssemblyConfigurationAttribute>()!.Configuration;
        foreach (var project in Directory.GetDirectories(Path.Combine(Solution, "src")))
        {
            await DotnetAsync("pack", project, "--no-build", "-c", configuration, "-o", feed);
        }
        // NuGet caches by version, so the shared cache is only read.
        environment["NUGET_FALLBACK_PACKAGES"] = (await DotnetAsync("nuget", "locals", "global-packages", "--list")).Split(": ")[^1].Trim();
        environment["NUGET_PACKAGES"] = root.CreateSubdirectory("cache").FullName;
        environment["RestoreAdditionalProjectSources"] = feed;

        AssertLoadable(await BuildCopyAsync("tests/IsolatedApp"), assemblies: ".azurefunctions");
        AssertLoadable(await BuildCopyAsync("templates"), assemblies: ".");
    }

    /// <summary>The tests' own host references a version of the queue extension that a .NET 8 host cannot load.</summary>
    [Fact]
    public void ExtensionForANewerHostIsDetected() => Assert.Contains(
        "Microsoft.Azure.WebJobs.Extensions.Storage.Queues.dll needs Microsoft.Extensions.Options 10.0.0.0",
        OldestHost.FindUnmetReferences(AppContext.BaseDirectory));

    public void Dispose() => root.Delete(recursive: true);

    private static void AssertLoadable(string output, string assemblies)
    {
        var extensions = JObject.Parse(File.ReadAllText(Path.Combine(output, "extensions.json")))["extensions"]!;
        Assert.Contains(extensions, extension => (string?)extension["name"] == "DurableTask");
        Assert.Contains(extensions, extension => (string?)extension["typeName"] == typeof(OutlastStartup).AssemblyQualifiedName);
        Assert.Superset(
            new HashSet<string?> { "Outlast.DurableFunctions.dll", "Grpc.Net.Client.dll", "Google.Protobuf.dll" },
            Directory.GetFiles(Path.Combine(output, assemblies)).Select(Path.GetFileName).ToHashSet());
        Assert.Empty(OldestHost.FindUnmetReferences(Path.Combine(output, assemblies)));
    }

    private async Task<string> BuildCopyAsync(string source)
    {
        var copy = root.CreateSubdirectory(source).FullName;
        foreach (var file in Directory.GetFiles(Path.Combine(Solution, source)))
        {
            File.Copy(file, Path.Combine(copy, Path.GetFileName(file)));
        }
        var output = Path.Combine(copy, "bin");
        await DotnetAsync("build", copy, "-o", output);
        return output;
    }

    private Task<string> DotnetAsync(params string[] arguments) => ChildProcess.RunAsync("dotnet", arguments, environment);
}

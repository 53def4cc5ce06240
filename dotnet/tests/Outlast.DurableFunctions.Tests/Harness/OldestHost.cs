using System.Reflection.Metadata;
using System.Reflection.PortableExecutable;

namespace Outlast.DurableFunctions.Tests.Harness;

/// <summary>
/// The Functions host on .NET 8. It gives extensions its own copy of the assemblies in .NET and ASP.NET Core, and
/// fails to load an extension that needs a later version of one.
/// </summary>
public static class OldestHost
{
    private const int Major = 8;

    /// <summary>The host's <c>runtimeassemblies.json</c> binds this one to the host's copy, whatever version is requested.</summary>
    private const string AnyVersion = "Microsoft.Extensions.DependencyInjection.Abstractions";

    /// <summary>The names come from the running frameworks, which have all those of .NET 8.</summary>
    private static readonly HashSet<string?> Shared =
    [
        .. new[] { typeof(object), typeof(Microsoft.AspNetCore.Builder.WebApplication) }
            .SelectMany(type => Directory.GetFiles(Path.GetDirectoryName(type.Assembly.Location)!, "*.dll"))
            .Select(Path.GetFileNameWithoutExtension),
    ];

    /// <summary>Describes each reference from an assembly in the directory that the host cannot satisfy.</summary>
    public static List<string> FindUnmetReferences(string directory)
    {
        var unmet = new List<string>();
        foreach (var file in Directory.GetFiles(directory, "*.dll").Where(file => !Shared.Contains(Path.GetFileNameWithoutExtension(file))))
        {
            using var image = new PEReader(File.OpenRead(file));
            var metadata = image.GetMetadataReader();
            unmet.AddRange(metadata.AssemblyReferences
                .Select(handle => metadata.GetAssemblyReference(handle).GetAssemblyName())
                .Where(needed => needed.Version!.Major > Major && needed.Name != AnyVersion && Shared.Contains(needed.Name))
                .Select(needed => $"{Path.GetFileName(file)} needs {needed.Name} {needed.Version}"));
        }
        return unmet;
    }
}

using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace Outlast.DurableFunctions.Transport;

/// <summary>A validated connection string. Errors quote no values, because a misplaced token could be in any of them.</summary>
internal sealed class ConnectionSettings
{
    private static readonly string[] Keys = ["Endpoint", "Token", "CaFile", "App", "TokenFile", "FunctionApp"];

    /// <summary>The app setting that holds the connection string.</summary>
    public required string Name { get; init; }

    public required IReadOnlyList<Uri> Endpoints { get; init; }

    public string? Token { get; init; }

    public TokenFile? TokenFile { get; init; }

    /// <summary>Replaces the system's trusted CAs.</summary>
    public X509Certificate2Collection? TrustedCas { get; init; }

    public string? App { get; init; }

    /// <summary>The non-production slots that may take work, each as <c>app/slot</c>.</summary>
    public required IReadOnlyList<string> WorkingSlots { get; init; }

    public static ConnectionSettings Parse(string name, string? text)
    {
        if (name.Contains('='))
        {
            throw new InvalidOperationException("connectionName holds a connection string. Move it to an app setting, and give that setting's name.");
        }
        try
        {
            var values = Split(text ?? "");
            var endpoints = Parts(values.GetValueOrDefault("Endpoint", ""), ',').Select(ParseEndpoint).ToList();
            if (endpoints.Count == 0)
            {
                throw new FormatException("is missing or has no Endpoint. Set it to a value such as Endpoint=http://127.0.0.1:4001.");
            }
            var tokenPath = values.GetValueOrDefault("TokenFile");
            if (tokenPath is not null && values.ContainsKey("Token"))
            {
                throw new FormatException("has both Token and TokenFile. Remove one.");
            }
            if ((tokenPath is not null || values.ContainsKey("Token")) && endpoints.Any(endpoint => endpoint.Scheme == "http" && !endpoint.IsLoopback))
            {
                throw new FormatException("would send its Token unencrypted. Use https in Endpoint.");
            }
            return new()
            {
                Name = name,
                Endpoints = endpoints,
                Token = HeaderValue(values, "Token"),
                TokenFile = tokenPath is null ? null : new(tokenPath),
                App = HeaderValue(values, "App"),
                WorkingSlots = [.. Parts(values.GetValueOrDefault("FunctionApp", ""), ',').Select(ParseSlot)],
                TrustedCas = values.TryGetValue("CaFile", out var path) ? ReadCas(path) : null,
            };
        }
        catch (FormatException error)
        {
            throw new InvalidOperationException($"The app setting '{name}' {error.Message}");
        }
    }

    private static string[] Parts(string text, char separator) =>
        text.Split(separator, StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries);

    private static Dictionary<string, string> Split(string text)
    {
        var values = new Dictionary<string, string>(StringComparer.OrdinalIgnoreCase);
        foreach (var part in Parts(text, ';'))
        {
            if (part.Split('=', 2, StringSplitOptions.TrimEntries) is not [var key, { Length: > 0 } value]
                || !Keys.Contains(key, values.Comparer)
                || !values.TryAdd(key, value))
            {
                throw new FormatException(
                    $"has an unknown, empty or repeated key in part {values.Count + 1}. Write Key=value;Key=value with the keys {string.Join(", ", Keys)}.");
            }
        }
        return values;
    }

    private static Uri ParseEndpoint(string text) =>
        Uri.TryCreate(text, UriKind.Absolute, out var uri) && uri is { Scheme: "http" or "https", UserInfo: "", PathAndQuery: "/", Fragment: "" }
            ? uri
            : throw new FormatException("has an invalid Endpoint. List gRPC addresses such as https://west-1:4001, separated by commas.");

    private static string ParseSlot(string text) =>
        text.Split('/') is [not "", not ""]
            ? text
            : throw new FormatException("has an invalid FunctionApp. List slots such as shop/staging. A production slot needs no entry.");

    private static string? HeaderValue(Dictionary<string, string> values, string key) =>
        values.TryGetValue(key, out var value) && value.Any(character => character is <= ' ' or > '~')
            ? throw new FormatException($"has a space or a non-ASCII character in {key}. Remove it, or add the missing semicolon.")
            : value;

    private static X509Certificate2Collection ReadCas(string path)
    {
        const string Remedy = "Give the absolute path of the cluster's ca.pem.";
        var certificates = new X509Certificate2Collection();
        try
        {
            certificates.ImportFromPemFile(path);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException or CryptographicException)
        {
            throw new FormatException($"has a CaFile that cannot be read ({error.GetType().Name}). {Remedy}");
        }
        return certificates.Count > 0 ? certificates : throw new FormatException($"has a CaFile without a PEM certificate. {Remedy}");
    }
}

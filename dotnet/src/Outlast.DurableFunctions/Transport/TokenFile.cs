namespace Outlast.DurableFunctions.Transport;

/// <summary>A token that another process renews, such as a projected service account token.</summary>
internal sealed class TokenFile
{
    private readonly string path;
    private volatile string latest;

    public TokenFile(string path)
    {
        this.path = path;
        latest = TryRead()
            ?? throw new FormatException("has a TokenFile that cannot be read or holds no token. Give the absolute path of a file with one token.");
    }

    /// <summary>Keeps the previous token while the file is being replaced.</summary>
    public string Read() => latest = TryRead() ?? latest;

    private string? TryRead()
    {
        try
        {
            var token = File.ReadAllText(path).Trim();
            return token.Length > 0 && token.All(character => character is > ' ' and <= '~') ? token : null;
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }
}

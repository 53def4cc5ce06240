using System.Globalization;
using Newtonsoft.Json;

namespace Outlast.DurableFunctions.Conversion;

/// <summary>Avoids <see cref="JsonConvert"/>, whose global defaults an in-process app can change.</summary>
internal static class Json
{
    private static readonly JsonSerializerSettings Settings = new() { DateParseHandling = DateParseHandling.None };

    public static string Write(object value)
    {
        using var text = new StringWriter(CultureInfo.InvariantCulture);
        JsonSerializer.Create(Settings).Serialize(text, value);
        return text.ToString();
    }

    public static T? Read<T>(string? text)
    {
        using var reader = new JsonTextReader(new StringReader(text ?? "null"));
        return JsonSerializer.Create(Settings).Deserialize<T>(reader);
    }
}

using System.Runtime.CompilerServices;
using DurableTask.Core.History;
using Newtonsoft.Json;
using Newtonsoft.Json.Linq;

namespace Outlast.AzureStorageExport.Source;

/// <summary>Reads histories and queue messages. An event's class follows from its <c>EventType</c>; <c>$type</c> is never loaded.</summary>
internal static class StoredJson
{
    private static readonly JsonSerializerSettings Settings = new()
    {
        DateParseHandling = DateParseHandling.None,
        DateTimeZoneHandling = DateTimeZoneHandling.Utc,
        Converters = { new EventConverter() },
    };

    public static T Read<T>(string text) => JsonConvert.DeserializeObject<T>(text, Settings) ?? throw new JsonException("The value is empty.");

    private sealed class EventConverter : JsonConverter
    {
        private static readonly Dictionary<EventType, Type> Classes = typeof(HistoryEvent).Assembly.GetTypes()
            .Where(type => type.IsSubclassOf(typeof(HistoryEvent)) && !type.IsAbstract)
            .ToDictionary(type => Create(type).EventType);

        public override bool CanWrite => false;

        public override bool CanConvert(Type objectType) => objectType == typeof(HistoryEvent);

        public override object ReadJson(JsonReader reader, Type objectType, object? existingValue, JsonSerializer serializer)
        {
            var json = JObject.Load(reader);
            json.Remove("$type");
            if (json["EventType"]?.ToObject<EventType>() is not { } kind || !Classes.TryGetValue(kind, out var type))
            {
                throw new JsonException("The event's type is unknown.");
            }
            var read = Create(type);
            serializer.Populate(json.CreateReader(), read);
            return read;
        }

        public override void WriteJson(JsonWriter writer, object? value, JsonSerializer serializer) => throw new NotSupportedException();

        private static HistoryEvent Create(Type type) => (HistoryEvent)RuntimeHelpers.GetUninitializedObject(type);
    }
}

using System.Text.RegularExpressions;
using DurableTask.Core;
using DurableTask.Core.Exceptions;
using Google.Protobuf.WellKnownTypes;
using Newtonsoft.Json;
using Newtonsoft.Json.Linq;

namespace Outlast.DurableFunctions.Conversion;

/// <summary>
/// A failure in DurableTask.Core. Classic mode uses a reason and a serialized exception, pass-through mode uses
/// structured details, and some failures have both. The protocol has only the structure, so the rest is stored in
/// its properties.
/// </summary>
internal sealed partial record Failure(string? Reason, string? Details, FailureDetails? Structured)
{
    // These keys are stored in histories.
    private const string ReasonKey = "outlast.reason";
    private const string DetailsKey = "outlast.details";
    private const string UnstructuredKey = "outlast.unstructured";

    public static Failure From(P.TaskFailureDetails? failure)
    {
        if (failure is null)
        {
            return new(null, null, null);
        }
        string? Text(string key) => failure.Properties.TryGetValue(key, out var value) ? value.StringValue : null;
        var structured = failure.Properties.ContainsKey(UnstructuredKey) ? null : ToCore(failure);
        return new(Text(ReasonKey) ?? failure.ErrorMessage, Text(DetailsKey), structured);
    }

    public P.TaskFailureDetails ToProto()
    {
        var failure = Structured is not null ? ToProto(Structured) : new()
        {
            ErrorType = InferErrorType(),
            ErrorMessage = Reason ?? "",
            InnerFailure = InferCause(),
            Properties = { [UnstructuredKey] = Value.ForBool(true) },
        };
        if (Reason is not null && Reason != failure.ErrorMessage)
        {
            failure.Properties[ReasonKey] = Value.ForString(Reason);
        }
        if (Details is not null)
        {
            failure.Properties[DetailsKey] = Value.ForString(Details);
        }
        return failure;
    }

    /// <summary>The server recognises non-determinism by its type, of which classic mode keeps only the message.</summary>
    private string InferErrorType()
    {
        if (Reason?.StartsWith("Non-Deterministic workflow detected", StringComparison.Ordinal) == true)
        {
            return typeof(NonDeterministicOrchestrationException).FullName!;
        }
        return SerializedType().Match(Details ?? "") is { Success: true } match ? match.Groups[1].Value : "FunctionFailed";
    }

    /// <summary>Shows the inner exceptions of a serialized exception to operators. Replay reads only the serialized form.</summary>
    private P.TaskFailureDetails? InferCause()
    {
        try
        {
            return SerializedType().IsMatch(Details ?? "") ? CauseOf(Json.Read<JObject>(Details)!) : null;
        }
        catch (JsonException)
        {
            // Malformed or nested too deeply. The failure must still be reported.
            return null;
        }

        static P.TaskFailureDetails? CauseOf(JObject exception) => exception["InnerException"] is not JObject inner ? null : new()
        {
            ErrorType = $"{inner["$type"]}".Split(',', '[')[0],
            ErrorMessage = $"{inner["Message"]}",
            InnerFailure = CauseOf(inner),
        };
    }

    [GeneratedRegex("""^\{\s*"\$type":\s*"([\w.+]+)""")]
    private static partial Regex SerializedType();

    private static P.TaskFailureDetails ToProto(FailureDetails failure) => new()
    {
        ErrorType = failure.ErrorType ?? "",
        ErrorMessage = failure.ErrorMessage ?? "",
        StackTrace = failure.StackTrace,
        InnerFailure = failure.InnerFailure is { } inner ? ToProto(inner) : null,
        IsNonRetriable = failure.IsNonRetriable,
        Properties = { Struct.Parser.ParseJson(failure.Properties is { } properties ? Json.Write(properties) : "{}").Fields },
    };

    private static FailureDetails ToCore(P.TaskFailureDetails failure)
    {
        var properties = ToObjects(failure.Properties.Where(property => property.Key is not (ReasonKey or DetailsKey)));
        var inner = failure.InnerFailure is null ? null : ToCore(failure.InnerFailure);
        return new(failure.ErrorType, failure.ErrorMessage, failure.StackTrace, inner, failure.IsNonRetriable, properties.Count > 0 ? properties : null);
    }

    private static Dictionary<string, object?> ToObjects(IEnumerable<KeyValuePair<string, Value>> fields) =>
        fields.ToDictionary(field => field.Key, field => ToObject(field.Value));

    private static object? ToObject(Value value) => value.KindCase switch
    {
        Value.KindOneofCase.BoolValue => value.BoolValue,
        Value.KindOneofCase.NumberValue => value.NumberValue,
        Value.KindOneofCase.StringValue => value.StringValue,
        Value.KindOneofCase.ListValue => value.ListValue.Values.Select(ToObject).ToList(),
        Value.KindOneofCase.StructValue => ToObjects(value.StructValue.Fields),
        _ => null,
    };
}

using DurableTask.Core;
using DurableTask.Core.Entities;
using DurableTask.Core.Tracing;
using Newtonsoft.Json;

namespace Outlast.DurableFunctions.Conversion;

// The JSON forms in which DurableTask.Core, the extension and the language libraries exchange entity messages.

/// <summary>An operation, a lock request or a lock release.</summary>
[JsonObject(ItemNullValueHandling = NullValueHandling.Ignore)]
internal class EntityRequest
{
    [JsonProperty("id")]
    public string Id { get; init; } = "";

    [JsonProperty("op")]
    public string? Operation { get; init; }

    [JsonProperty("signal")]
    public bool IsSignal { get; init; }

    [JsonProperty("input")]
    public string? Input { get; init; }

    [JsonProperty("parent")]
    public string? Caller { get; init; }

    [JsonProperty("due")]
    public DateTime? Due { get; init; }

    [JsonProperty("lockset")]
    public EntityId[]? LockSet { get; init; }

    [JsonProperty("parentTraceContext")]
    public DistributedTraceContext? Trace { get; init; }
}

/// <summary>The Python and JavaScript libraries treat even a null <c>exceptionType</c> as a failure.</summary>
internal sealed class EntityResponse
{
    [JsonProperty("result")]
    public string? Result { get; init; }

    [JsonProperty("exceptionType", NullValueHandling = NullValueHandling.Ignore)]
    public string? ExceptionType { get; init; }

    [JsonProperty("failureDetails", NullValueHandling = NullValueHandling.Ignore)]
    public FailureDetails? FailureDetails { get; init; }

    public static EntityResponse From(P.TaskFailureDetails details)
    {
        var (result, exceptionType, structured) = Failure.From(details);
        // Classic callers need a type and a JSON result also if the server raised the failure.
        return exceptionType is null
            ? new() { Result = Json.Write(details.ErrorMessage), ExceptionType = details.ErrorType, FailureDetails = structured }
            : new() { Result = result, ExceptionType = exceptionType, FailureDetails = structured };
    }

    public P.OperationResult ToProto() => ExceptionType is null && FailureDetails is null
        ? new() { Success = new() { Result = Result } }
        : new() { Failure = new() { FailureDetails = new Failure(Result, ExceptionType, FailureDetails).ToProto() } };
}

/// <summary>The input of the instance that represents an entity. Its queue and lock are omitted: the server has them.</summary>
internal sealed class SchedulerState
{
    /// <summary>Only classic mode writes this.</summary>
    [JsonProperty("exists")]
    public bool? Exists { get; init; }

    [JsonProperty("state")]
    public string? State { get; init; }

    public static string Wrap(string? state) => Json.Write(new SchedulerState { Exists = state is not null, State = state });

    public static string? Unwrap(string? input, bool isClassic) => Json.Read<SchedulerState>(input) switch
    {
        null or { Exists: false } => null,
        { Exists: null } when isClassic => null,
        { Exists: true, State: null } => "null",
        var scheduler => scheduler.State,
    };
}

using DurableTask.Core;
using DurableTask.Core.Tracing;
using Google.Protobuf.WellKnownTypes;

namespace Outlast.DurableFunctions.Conversion;

/// <summary>Converts small values between DurableTask.Core and the protocol.</summary>
internal static class Values
{
    /// <summary>Clears a custom status. An absent one leaves it unchanged.</summary>
    public const string NoCustomStatus = "null";

    /// <summary>A time of unspecified kind is UTC.</summary>
    public static Timestamp ToProto(this DateTime time) =>
        Timestamp.FromDateTime(time.Kind == DateTimeKind.Local ? time.ToUniversalTime() : DateTime.SpecifyKind(time, DateTimeKind.Utc));

    /// <summary>In the extension's filters, the default value means no bound, even at the upper end.</summary>
    public static Timestamp? ToBound(DateTime? time) => time == default(DateTime) ? null : time?.ToProto();

    public static P.OrchestrationStatus ToProto(this OrchestrationStatus status) => (P.OrchestrationStatus)status;

    public static P.TraceContext? ToProto(this DistributedTraceContext? trace) =>
        trace?.TraceParent is null ? null : new() { TraceParent = trace.TraceParent, TraceState = trace.TraceState };

    /// <summary>Protobuf maps cannot hold null.</summary>
    public static Dictionary<string, string> ToProto(this IDictionary<string, string>? tags) =>
        tags?.ToDictionary(tag => tag.Key, tag => tag.Value ?? "") ?? [];

    public static DistributedTraceContext? ToCore(this P.TraceContext? trace) =>
        trace is null ? null : new(trace.TraceParent, trace.TraceState);

    public static OrchestrationInstance ToCore(this P.OrchestrationInstance instance) =>
        new() { InstanceId = instance.InstanceId, ExecutionId = instance.ExecutionId };

    public static OrchestrationState ToCore(this P.OrchestrationState state)
    {
        var failure = Failure.From(state.FailureDetails);
        return new()
        {
            OrchestrationInstance = new() { InstanceId = state.InstanceId, ExecutionId = state.ExecutionId },
            ParentInstance = state.ParentInstanceId is { } parent ? new() { OrchestrationInstance = new() { InstanceId = parent } } : null,
            Name = state.Name,
            Version = state.Version,
            OrchestrationStatus = (OrchestrationStatus)state.OrchestrationStatus,
            CreatedTime = state.CreatedTimestamp.ToDateTime(),
            LastUpdatedTime = state.LastUpdatedTimestamp.ToDateTime(),
            CompletedTime = state.CompletedTimestamp?.ToDateTime() ?? default,
            ScheduledStartTime = state.ScheduledStartTimestamp?.ToDateTime(),
            Input = state.Input,
            Output = failure.Structured?.ToString() ?? state.Output ?? failure.Reason,
            FailureDetails = failure.Structured,
            Status = state.CustomStatus == NoCustomStatus ? null : state.CustomStatus,
            Tags = state.Tags.ToDictionary(),
        };
    }
}

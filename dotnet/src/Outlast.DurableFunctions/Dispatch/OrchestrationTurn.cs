using System.Collections.ObjectModel;
using DurableTask.Core;
using DurableTask.Core.History;
using DurableTask.Core.Tracing;
using Outlast.DurableFunctions.Conversion;

namespace Outlast.DurableFunctions.Dispatch;

/// <summary>One turn of an orchestration, adapted to the dispatcher's handling of time and continue-as-new.</summary>
internal sealed class OrchestrationTurn : InstanceWorkItem
{
    /// <summary>The server's time for this turn, which every replay will see.</summary>
    private readonly DateTime startedAt;

    /// <summary>The delivered execution, then those that the dispatcher ran after each continue-as-new.</summary>
    private readonly List<OrchestrationRuntimeState> executions;

    public OrchestrationTurn(P.OrchestratorRequest request, IEnumerable<P.HistoryEvent> past, string completionToken)
        : base(request.InstanceId, completionToken)
    {
        var reader = new HistoryReader();
        OrchestrationRuntimeState = new(reader.ReadPast(past.Select(WithoutTaskInput)));
        executions = [OrchestrationRuntimeState];
        RestoreSpan(request.OrchestrationTraceContext);

        var events = reader.Read(request.NewEvents).ToLookup(added => added is OrchestratorStartedEvent);
        var instance = new OrchestrationInstance { InstanceId = InstanceId };
        startedAt = events[true].Single().Timestamp;
        NewMessages = new StampingMessages(this, [.. events[false].Select(added => new TaskMessage { OrchestrationInstance = instance, Event = added })]);
    }

    private OrchestrationRuntimeState Delivered => executions[0];

    private DistributedTraceContext? Trace => Delivered.ExecutionStartedEvent?.ParentTraceContext;

    public void RecordExecution(OrchestrationRuntimeState execution)
    {
        if (executions[^1] != execution)
        {
            executions.Add(execution);
        }
    }

    /// <summary>Returns null if the dispatcher did not run the turn.</summary>
    public P.OrchestratorResponse? ToResponse(OrchestrationRuntimeState latest, ActionBuilder actions)
    {
        if (Delivered.NewEvents is not [OrchestratorStartedEvent start, ..] || start.Timestamp != startedAt)
        {
            throw new NotSupportedException(
                "This version of DurableTask.Core ran a turn with the host's clock, which would break replay. Upgrade Outlast.DurableFunctions.");
        }
        RecordExecution(latest);
        var response = new P.OrchestratorResponse { InstanceId = InstanceId, CompletionToken = CompletionToken };
        if (executions.Count > 1)
        {
            ContinueAsNew(response, actions);
            return response;
        }
        if (IsDeclined)
        {
            return null;
        }
        response.Actions.Add(actions.Build(Delivered));
        // A first turn keeps the previous execution's status.
        response.CustomStatus = Delivered.Status ?? (Delivered.PastEvents.Count > 0 ? Values.NoCustomStatus : null);
        if (Trace is { SpanId: { } span, ActivityStartTime: { } spanStart })
        {
            response.OrchestrationTraceContext = new() { SpanID = span, SpanStartTime = spanStart.UtcDateTime.ToProto() };
        }
        return response;
    }

    /// <summary>Replay does not read these inputs, and the extension would send them to the language worker on every turn.</summary>
    private static P.HistoryEvent WithoutTaskInput(P.HistoryEvent past)
    {
        past.TaskScheduled?.Input = null;
        past.SubOrchestrationInstanceCreated?.Input = null;
        return past;
    }

    /// <summary>
    /// Commits the executions that continued as new. The next one is discarded, because the server starts it again
    /// with its own id and time. Events that an execution preserves by sending them to itself were not visible to
    /// the later ones, so those are discarded too.
    /// </summary>
    private void ContinueAsNew(P.OrchestratorResponse response, ActionBuilder actions)
    {
        var carried = new List<P.EventRaisedEvent>();
        var next = 0;
        while (next < executions.Count - 1 && carried.Count == 0)
        {
            var finished = executions[next++];
            var toSelf = actions.Build(finished).ToLookup(action => action.SendEvent?.Instance.InstanceId == InstanceId);
            carried.AddRange(toSelf[true].Select(action => new P.EventRaisedEvent { Name = action.SendEvent.Name, Input = action.SendEvent.Data }));
            response.Actions.Add(toSelf[false]);
            response.CustomStatus = finished.Status ?? response.CustomStatus;
        }
        carried.AddRange(executions[next].Events.OfType<EventRaisedEvent>().Select(raised => new P.EventRaisedEvent { Name = raised.Name, Input = raised.Input }));
        response.Actions.Add(new P.OrchestratorAction
        {
            Id = Delivered.ExecutionCompletedEvent!.EventId,
            CompleteOrchestration = new()
            {
                OrchestrationStatus = P.OrchestrationStatus.ContinuedAsNew,
                Result = executions[next].Input,
                NewVersion = executions[next].Version,
                CarryoverEvents = { carried.Select(raised => new P.HistoryEvent { EventId = -1, Timestamp = startedAt.ToProto(), EventRaised = raised }) },
            },
        });
    }

    /// <summary>Lets all turns of an execution report the same span.</summary>
    private void RestoreSpan(P.OrchestrationTraceContext? span)
    {
        if (span?.SpanID is { } id && Trace is { } trace && trace.TraceParent.Split('-') is [var version, var traceId, _, var flags])
        {
            trace.SpanId = id;
            trace.Id = $"{version}-{traceId}-{id}-{flags}";
            trace.ActivityStartTime = span.SpanStartTime?.ToDateTimeOffset();
        }
    }

    /// <summary>
    /// The dispatcher opens a turn with the host's time, enumerates the new messages and then runs user code. That
    /// enumeration is the only opportunity to substitute the server's time, and to select the turn's timer lengths.
    /// </summary>
    private sealed class StampingMessages(OrchestrationTurn turn, List<TaskMessage> messages)
        : Collection<TaskMessage>(messages), IEnumerable<TaskMessage>
    {
        IEnumerator<TaskMessage> IEnumerable<TaskMessage>.GetEnumerator()
        {
            if (turn.Delivered.NewEvents is [OrchestratorStartedEvent start])
            {
                start.Timestamp = turn.startedAt;
                SplitTimers.IsSelected = turn.Delivered.PastEvents.Any(past => past is GenericEvent { Data: SplitTimers.Marker });
            }
            return GetEnumerator();
        }
    }
}

"""What a program in .NET says and hears of entities, imitated: its SDK does not run here.

    dotnet.py HOST:PORT NAME      runs one scenario against a server that is there
    dotnet.py --list              names them

The SDK's orchestrations ask entities by events whose data is JSON. Its package for Azure's scheduler turns them
into entity messages on the way out and back on the way in; the plain package turns nothing on the way out, and cannot
read all that comes in. Both run the code again from its beginning in each turn, and compare what it asks for with what
the history has at the same number. Not here: the rest of the protocol, which other SDKs speak in the other files.
"""

import json
import sys
import uuid

import grpc
from durabletask.internal import orchestrator_service_pb2 as pb
from durabletask.internal.orchestrator_service_pb2_grpc import TaskHubSidecarServiceStub
from google.protobuf import wrappers_pb2

DEADLINE = 30
AGENT = [("grpc.primary_user_agent", "grpc-dotnet/2.67.0")]
SCENARIOS = {}

# The two packages: the plain one, and the one for Azure's scheduler.
EVENTS = "by events"
MESSAGES = "by messages"


def scenario(function):
    SCENARIOS[function.__name__] = function
    return function


def text(value):
    return None if value is None else wrappers_pb2.StringValue(value=value)


class Failed(Exception):
    """An entity's operation failed."""


class Code:
    """What an orchestration's code asks for, by its number."""

    def __init__(self, instance):
        self.instance, self.asked, self.number, self.ids = instance, {}, 0, 0
        self.next_input, self.result, self.has_ended = None, None, False

    def new_id(self):
        self.ids += 1
        return str(uuid.uuid5(uuid.NAMESPACE_DNS, f"{self.instance} {self.ids}"))

    def send(self, target, name, **data):
        self.asked[self.number] = (target, name, {"parent": self.instance, **data})
        self.number += 1

    def call(self, entity, operation, value=None):
        """To be yielded: gives the operation's result."""
        request = self.new_id()
        self.send(entity, "op", op=operation, id=request, input=value)
        return request

    def signal(self, entity, operation, value=None):
        self.send(entity, "op", op=operation, id=self.new_id(), input=value, signal=True)

    def lock(self, *entities):
        """To be yielded: then all of them are locked. It is also what releases them."""
        section = self.new_id()
        names = [entity[1:].split("@", 1) for entity in sorted(entities)]
        lockset = [{"name": name, "key": key} for name, key in names]
        self.send(min(entities), "op", op=None, id=section, lockset=lockset)
        return section

    def release(self, section, *entities):
        for entity in sorted(entities):
            self.send(entity, "release", id=section)

    def continue_as_new(self, value):
        self.next_input = value


def heard(event, package):
    """What an event of the history says to the code, or what it confirms."""
    kind = event.WhichOneof("eventType")
    said = getattr(event, kind)
    if kind in ("entityOperationCalled", "entityLockRequested", "entityUnlockSent"):
        assert package is MESSAGES, f"the plain package ends with a null reference at {kind}"
        return "sent", None
    if kind in ("entityOperationSignaled", "eventSent"):
        return "sent", None
    if kind == "entityLockGranted":
        return said.criticalSectionId, None
    if kind == "entityOperationCompleted":
        return said.requestId, said.output.value
    if kind == "entityOperationFailed":
        return said.requestId, Failed(said.failureDetails.errorType)
    return kind, None


def run(orchestration, instance, events, package):
    """Runs the code over its history; what it has asked for and the history does not have is new."""
    code, running, waits, answers = Code(instance), None, None, {}
    try:
        for event in events:
            name, value = heard(event, package)
            if name == "executionStarted":
                running = orchestration(code, event.executionStarted.input.value)
                waits = next(running)
            elif name == "sent":
                assert event.eventId in code.asked, f"the code has not asked for {event}"
                del code.asked[event.eventId]
            else:  # What nobody waits for is no answer, and does no harm here.
                answers[name] = value
            while waits in answers:
                answer = answers.pop(waits)
                waits = running.throw(answer) if isinstance(answer, Failed) else running.send(answer)
    except StopIteration as end:
        code.result, code.has_ended = end.value, True
    return code


def action(number, asked, package):
    target, name, data = asked
    if package is EVENTS:
        to = pb.OrchestrationInstance(instanceId=target)
        event = pb.SendEventAction(instance=to, name=name, data=text(json.dumps(data)))
        return pb.OrchestratorAction(id=number, sendEvent=event)
    common = {"requestId": data["id"], "targetInstanceId": text(target)}
    if name == "release":
        unlock = pb.EntityUnlockSentEvent(criticalSectionId=data["id"], targetInstanceId=text(target))
        message = pb.SendEntityMessageAction(entityUnlockSent=unlock)
    elif data["op"] is None:
        entities = [f"@{entity['name']}@{entity['key']}" for entity in data["lockset"]]
        lock = pb.EntityLockRequestedEvent(criticalSectionId=data["id"], lockSet=entities)
        message = pb.SendEntityMessageAction(entityLockRequested=lock)
    elif data.get("signal"):
        signal = pb.EntityOperationSignaledEvent(operation=data["op"], input=text(data["input"]), **common)
        message = pb.SendEntityMessageAction(entityOperationSignaled=signal)
    else:
        call = pb.EntityOperationCalledEvent(operation=data["op"], input=text(data["input"]), **common)
        message = pb.SendEntityMessageAction(entityOperationCalled=call)
    return pb.OrchestratorAction(id=number, sendEntityMessage=message)


def completion(code):
    again = code.next_input is not None
    status = pb.ORCHESTRATION_STATUS_CONTINUED_AS_NEW if again else pb.ORCHESTRATION_STATUS_COMPLETED
    end = pb.CompleteOrchestrationAction(orchestrationStatus=status, result=text(code.next_input or code.result))
    return pb.OrchestratorAction(id=code.number, completeOrchestration=end)


def counter(state, operation, value):
    """An entity: its new state, its result and whom it signals."""
    if operation == "add":
        state = str(int(state or 0) + int(value))
    if operation == "fail":
        raise ValueError(operation)
    signals = []
    if operation == "pass on":
        signals.append(pb.SendSignalAction(instanceId="@counter@other", name="add", input=text(value)))
    return state, (state or "0") + "x" * (int(value) if operation == "long" else 0), signals


class Program:
    """A client and a worker in one, which does one thing after the other."""

    def __init__(self, address):
        self.stub = TaskHubSidecarServiceStub(grpc.insecure_channel(address, options=AGENT))
        self.orchestrations, self.ended = {}, set()
        self.operations, self.pasts_read = 0, 0

    def call(self, name, request):
        return getattr(self.stub, name)(request, timeout=DEADLINE)

    def start(self, orchestration, value=None):
        self.orchestrations[orchestration.__name__] = orchestration
        request = pb.CreateInstanceRequest(
            instanceId=uuid.uuid4().hex, name=orchestration.__name__, input=text(value)
        )
        return self.call("StartInstance", request).instanceId

    def output(self, instance):
        request = pb.GetInstanceRequest(instanceId=instance, getInputsAndOutputs=True)
        state = self.call("WaitForInstanceCompletion", request).orchestrationState
        assert state.orchestrationStatus == pb.ORCHESTRATION_STATUS_COMPLETED, state
        return state.output.value

    def signal(self, entity, operation, value):
        self.call("SignalEntity", pb.SignalEntityRequest(instanceId=entity, name=operation, input=text(value)))

    def state(self, entity):
        found = self.call("GetEntity", pb.GetEntityRequest(instanceId=entity, includeState=True))
        return found.entity.serializedState.value

    def work(self, package, until, filters=None):
        """Does what there is to do until `until` says that it is enough."""
        filters = filters or pb.WorkItemFilters()
        request = pb.GetWorkItemsRequest(capabilities=[pb.WORKER_CAPABILITY_HISTORY_STREAMING], workItemFilters=filters)
        stream = self.stub.GetWorkItems(request, timeout=DEADLINE)
        while not until():
            item = next(stream)
            if item.WhichOneof("request") == "orchestratorRequest":
                self.turn(item.orchestratorRequest, item.completionToken, package)
            elif item.WhichOneof("request") == "entityRequestV2":
                self.batch(item.entityRequestV2, item.completionToken)
        stream.cancel()

    def finish(self, instance, package):
        self.work(package, lambda: instance in self.ended)
        return self.output(instance)

    def past(self, request):
        if not request.requiresHistoryStreaming:
            return list(request.pastEvents)
        self.pasts_read += 1
        wanted = pb.StreamInstanceHistoryRequest(
            instanceId=request.instanceId, executionId=request.executionId, forWorkItemProcessing=True
        )
        return [event for chunk in self.stub.StreamInstanceHistory(wanted, timeout=DEADLINE) for event in chunk.events]

    def turn(self, request, token, package):
        events = self.past(request) + list(request.newEvents)
        name = next(event.executionStarted.name for event in events if event.HasField("executionStarted"))
        code = run(self.orchestrations[name], request.instanceId, events, package)
        actions = [action(number, asked, package) for number, asked in code.asked.items()]
        if code.has_ended:
            actions.append(completion(code))
        response = pb.OrchestratorResponse(instanceId=request.instanceId, actions=actions, completionToken=token)
        self.call("CompleteOrchestratorTask", response)
        if code.has_ended and code.next_input is None:
            self.ended.add(request.instanceId)

    def batch(self, request, token):
        state = request.entityState.value if request.HasField("entityState") else None
        answer = pb.EntityBatchResult(completionToken=token)
        for event in request.operationRequests:
            asked = getattr(event, event.WhichOneof("eventType"))
            uuid.UUID(asked.requestId)  # Where this fails, the SDK loses its stream.
            self.operations += 1
            try:
                state, result, signals = counter(state, asked.operation, asked.input.value)
            except ValueError as error:
                details = pb.TaskFailureDetails(errorType="ValueError", errorMessage=str(error))
                answer.results.add().failure.failureDetails.CopyFrom(details)
                continue
            answer.results.add().success.result.CopyFrom(text(result))
            answer.actions.extend(pb.OperationAction(sendSignal=signal) for signal in signals)
        if state is not None:
            answer.entityState.CopyFrom(text(state))
        self.call("CompleteEntityTask", answer)


def asks(code, name):
    """Calls, signals and locks two entities, which nobody has used before."""
    a, b = f"@counter@{name} a", f"@counter@{name} b"
    five = yield code.call(a, "add", "5")
    code.signal(b, "add", "7")
    try:
        yield code.call(a, "fail")
    except Failed as error:
        failure = str(error)
    section = code.lock(b, a)
    yield section
    six = yield code.call(a, "add", "1")
    seven = yield code.call(b, "get")
    code.release(section, a, b)
    eight = yield code.call(a, "add", "2")
    return f"{five} {failure} {six} {seven} {eight}"


ASKED = "5 ValueError 6 7 8"


@scenario
def an_orchestration_asks_entities_by_events(program):
    assert program.finish(program.start(asks, "one"), EVENTS) == ASKED


@scenario
def an_orchestration_asks_entities_by_messages(program):
    assert program.finish(program.start(asks, "one"), MESSAGES) == ASKED


@scenario
def an_orchestration_goes_on_when_its_program_gets_the_other_package(program):
    for before, after in ((EVENTS, MESSAGES), (MESSAGES, EVENTS)):
        for operations in range(1, 6):
            instance = program.start(asks, f"{before} {operations}")
            done = program.operations + operations
            program.work(before, lambda: program.operations >= done)
            assert program.finish(instance, after) == ASKED


def begins_again(code, _):
    """Asks in each of its executions."""
    count = yield code.call("@counter@again", "add", "1")
    if int(count) < 3:
        code.continue_as_new(count)
    return count


@scenario
def each_execution_asks_entities_anew(program):
    assert program.finish(program.start(begins_again), EVENTS) == "3"


def forgets(code, _):
    yield code.lock("@counter@one a")
    return "forgotten"


@scenario
def a_lock_that_is_not_released_ends_with_its_orchestration(program):
    for package in (EVENTS, MESSAGES):
        assert program.finish(program.start(forgets), package) == "forgotten"
    assert program.finish(program.start(asks, "one"), EVENTS) == ASKED


def hears_much(code, _):
    yield code.call("@counter@long", "long", str(2 << 20))
    yield code.call("@counter@long", "get")
    return "heard"


@scenario
def a_long_past_is_read_like_a_short_one(program):
    assert program.finish(program.start(hears_much), EVENTS) == "heard"
    assert program.pasts_read > 0


@scenario
def each_signal_has_an_id_whoever_sends_it(program):
    program.signal("@counter@one", "pass on", "3")
    program.work(EVENTS, lambda: program.operations == 2)
    assert program.state("@counter@other") == "3"


@scenario
def a_filter_names_entities_as_they_were_registered(program):
    program.signal("@counter@one", "add", "4")
    filters = pb.WorkItemFilters(entities=[pb.EntityFilter(name="Counter")])
    program.work(EVENTS, lambda: program.operations == 1, filters)
    assert program.state("@counter@one") == "4"


if __name__ == "__main__":
    if sys.argv[1:] == ["--list"]:
        print("\n".join(SCENARIOS))
    else:
        SCENARIOS[sys.argv[2]](Program(sys.argv[1]))

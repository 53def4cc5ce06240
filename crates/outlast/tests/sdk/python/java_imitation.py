"""Sends what the Java SDK's worker sends after 1.5, according to its source: java_imitation.py HOST:PORT"""

import sys
import uuid
from typing import Any

import grpc
from checks import TIMEOUT
from durabletask.internal import orchestrator_service_pb2 as pb
from durabletask.internal.orchestrator_service_pb2_grpc import TaskHubSidecarServiceStub

ILLEGAL_STATE = "java.lang.IllegalStateException"
channel = grpc.insecure_channel(sys.argv[1], [("grpc.primary_user_agent", "grpc-java-netty/1.78.0")])
java = TaskHubSidecarServiceStub(channel)


def connect(entities: int = 1) -> Any:
    return java.GetWorkItems(pb.GetWorkItemsRequest(maxConcurrentEntityWorkItems=entities), timeout=TIMEOUT)


def start(name: str) -> None:
    java.StartInstance(pb.CreateInstanceRequest(name=name))


def complete(item: Any, *actions: dict[str, Any]) -> None:
    instance, token = item.orchestratorRequest.instanceId, item.completionToken
    java.CompleteOrchestratorTask(pb.OrchestratorResponse(instanceId=instance, completionToken=token, actions=actions))


def a_timer_fires_in_a_later_millisecond() -> None:
    worker, due, times = connect(), 0, []
    start("sleeper")
    for number in range(10):
        item = next(worker)
        turn = item.orchestratorRequest
        assert [event.timestamp for event in turn.pastEvents if event.HasField("orchestratorStarted")] == times
        times.append(turn.newEvents[0].timestamp)
        assert times[-1].ToMilliseconds() > due
        due = times[-1].ToMilliseconds() + 30
        fire_at = {"seconds": due // 1000, "nanos": due % 1000 * 1_000_000}
        complete(item, {"id": number, "createTimer": {"fireAt": fire_at}})
    complete(next(worker))
    worker.cancel()


def a_missing_orchestration_goes_to_another_worker() -> None:
    first = connect()
    start("order")
    message = "No orchestration factory registered for orchestration type 'order'. Advice about 'order' follows."
    failure = {"errorType": ILLEGAL_STATE, "errorMessage": message}
    end = {"orchestrationStatus": pb.ORCHESTRATION_STATUS_FAILED, "failureDetails": failure}
    complete(next(first), {"completeOrchestration": end})
    second = connect()
    item = next(second)
    assert item.orchestratorRequest.newEvents[1].executionStarted.name == "order"
    complete(item)
    first.cancel()
    second.cancel()


def a_worker_with_entities_holds_one_turn(entities: int) -> None:
    first = connect(entities)
    start("one")
    start("two")
    held = next(first)
    second = connect(entities)
    other = next(second)
    assert first.is_active(), "the second turn was not queued behind the first"
    complete(held)
    complete(other)
    first.cancel()
    second.cancel()


def a_worker_gets_no_more_of_a_missing_entity() -> None:
    def signal(entity: str) -> None:
        java.SignalEntity(pb.SignalEntityRequest(instanceId=entity, name="add", requestId=str(uuid.uuid4())))

    first = connect()
    signal("@counter@a")
    failure = {"errorType": ILLEGAL_STATE, "errorMessage": "No entity named 'counter' is registered."}
    java.CompleteEntityTask(pb.EntityBatchResult(completionToken=next(first).completionToken, failureDetails=failure))
    signal("@counter@b")
    signal("@cart@a")
    assert next(first).entityRequestV2.instanceId == "@cart@a"
    assert next(connect()).entityRequestV2.instanceId.startswith("@counter@")


a_timer_fires_in_a_later_millisecond()
a_missing_orchestration_goes_to_another_worker()
a_worker_with_entities_holds_one_turn(entities=1)
a_worker_with_entities_holds_one_turn(entities=8)
a_worker_gets_no_more_of_a_missing_entity()

"""Large values on a worker with gRPC's default limit of 4 MiB: conversations.py HOST:PORT

Leaves the instance `agent` and the entity `@memory@a` near that limit.
"""

import logging
import os
import sys

from checks import TIMEOUT, refusal, until
from durabletask.client import TaskHubGrpcClient
from durabletask.entities import EntityInstanceId
from durabletask.task import TaskFailedError
from durabletask.worker import TaskHubGrpcWorker

TOO_LARGE, NEAR_LIMIT = 4_300_000, 3_300_000
MEMORY = EntityInstanceId("memory", "a")


def ask_model(_, request):
    return "x" * request["answer"]


def memory(ctx, request):
    ctx.set_state(ctx.get_state(str, "") + "x" * request["add"])
    return len(ctx.get_state(str))


def agent(ctx, _):
    for answer in [1] * 5 + [NEAR_LIMIT]:
        yield ctx.call_activity(ask_model, input={"conversation": "x" * 1_000_000, "answer": answer})
    ctx.set_custom_status("waiting")
    yield ctx.wait_for_external_event("never")


def produce(ctx, what):
    if what == "child":
        yield ctx.call_sub_orchestrator(agent, input="x" * TOO_LARGE)
    return ctx.continue_as_new("x" * TOO_LARGE) if what == "continuation" else "x" * TOO_LARGE


def oversized(ctx, _):
    yield ctx.call_entity(MEMORY, "add", {"add": NEAR_LIMIT})
    for call in [
        lambda: ctx.call_activity(ask_model, input={"answer": TOO_LARGE}),
        lambda: ctx.call_sub_orchestrator(produce, input="output"),
        lambda: ctx.call_sub_orchestrator(produce, input="child"),
        lambda: ctx.call_sub_orchestrator(produce, input="continuation"),
        lambda: ctx.call_entity(MEMORY, "add", {"add": 1_000_000}),
        lambda: ctx.call_entity(MEMORY, "add", {"add": 1, "message": "x" * 1_000_000}),
    ]:
        try:
            yield call()
        except TaskFailedError as error:
            assert "--max-work-item" in str(error), error
        else:
            raise AssertionError("an undeliverable value was accepted")
    return (yield ctx.call_entity(MEMORY, "add", {"add": 0}))


logging.disable(logging.CRITICAL)
client, worker = TaskHubGrpcClient(host_address=sys.argv[1]), TaskHubGrpcWorker(host_address=sys.argv[1])
for orchestrator in agent, produce, oversized:
    worker.add_orchestrator(orchestrator)
worker.add_activity(ask_model)
worker.add_entity(memory)
worker.start()

client.schedule_new_orchestration(agent, instance_id="agent")
until(lambda: client.get_orchestration_state("agent").serialized_custom_status)
state = client.wait_for_orchestration_completion(client.schedule_new_orchestration(oversized), timeout=TIMEOUT)
assert state.serialized_output == str(NEAR_LIMIT), state.failure_details
assert "OL-2020" in refusal(lambda: client.schedule_new_orchestration(agent, input="x" * TOO_LARGE))
os._exit(0)

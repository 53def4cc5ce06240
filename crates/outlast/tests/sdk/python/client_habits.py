"""Requests that clients of other servers make: client_habits.py HOST:PORT HTTP_URL

The hub `Reusing` must exist with the id reuse policy `replace_finished`.
"""

import json
import logging
import socket
import sys
from collections.abc import Generator
from contextlib import closing
from http.client import HTTPConnection
from typing import Any

import grpc
from checks import TIMEOUT, refusal
from durabletask.client import OrchestrationState, TaskHubGrpcClient
from durabletask.task import ActivityContext, OrchestrationContext
from durabletask.worker import TaskHubGrpcWorker

Steps = Generator[Any, Any, Any]
GRPC, HTTP = sys.argv[1], sys.argv[2].removeprefix("http://")
FUNCTIONS = "/runtime/webhooks/durabletask"
REUSING = [("taskhub", "reusing")]

logging.disable(logging.INFO)
default = TaskHubGrpcClient(host_address=GRPC)


def http(method: str, path: str, body: bytes | str | None = None, charset: str = "utf-8") -> tuple[int, Any]:
    with closing(HTTPConnection(HTTP, timeout=TIMEOUT)) as connection:
        connection.request(method, path, body, {"Content-Type": f"application/json; charset={charset}"})
        response = connection.getresponse()
        return response.status, json.loads(response.read() or "null")


def connect(address: str) -> socket.socket:
    host, port = address.split(":")
    return socket.create_connection((host, int(port)), TIMEOUT)


def text(_: ActivityContext, length: int) -> str:
    return "a" * length


def measure(ctx: OrchestrationContext, length: int) -> Steps:
    return len((yield ctx.call_activity(text, input=length)))


def nightly(ctx: OrchestrationContext, length: int) -> Steps:
    return (yield ctx.call_sub_orchestrator(measure, input=length, instance_id="fixed"))


def level(ctx: OrchestrationContext, depth: int) -> Steps:
    if depth < 2:
        yield ctx.call_sub_orchestrator(level, input=depth + 1, instance_id=f"{ctx.instance_id}-")
    yield ctx.wait_for_external_event("never")


def worker(**options: Any) -> TaskHubGrpcWorker:
    made = TaskHubGrpcWorker(host_address=GRPC, **options)
    for orchestration in measure, nightly, level:
        made.add_orchestrator(orchestration)
    made.add_activity(text)
    made.start()
    return made


def run(client: TaskHubGrpcClient, name: str, value: int, instance: str | None = None) -> OrchestrationState:
    instance = client.schedule_new_orchestration(name, input=value, instance_id=instance)
    return client.wait_for_orchestration_completion(instance, timeout=TIMEOUT)


def compressed_results_arrive_or_fail_their_activity() -> None:
    assert run(default, "measure", 100_000, "small").serialized_output == "100000"
    assert "too large" in run(default, "measure", 18 << 20).failure_details.message


def a_history_has_inputs_unless_they_are_turned_off() -> None:
    for show, expected in ("true", ["100000", "100000", None]), ("false", [None] * 3):
        _, status = http("GET", f"{FUNCTIONS}/instances/small?showHistory=true&showInput={show}")
        assert [event.get("Input") for event in status["historyEvents"]] == expected, status


def a_termination_reason_reaches_all_descendants() -> None:
    for root, reason in ("http", "r" * 2_000), ("grpc", "r" * 100_000):
        default.schedule_new_orchestration(level, input=0, instance_id=root)
        default.wait_for_orchestration_start(f"{root}--", timeout=TIMEOUT)
        if root == "http":
            assert http("POST", f"{FUNCTIONS}/instances/{root}/suspend?reason={reason}")[0] == 202
            assert http("POST", f"{FUNCTIONS}/instances/{root}/terminate?recursive=true&reason={reason}")[0] == 202
        else:
            default.terminate_orchestration(root, output=reason, recursive=True)
        for depth in range(3):
            state = default.wait_for_orchestration_completion(root + "-" * depth, timeout=TIMEOUT)
            assert state.serialized_output == json.dumps(reason), (root, depth)


def id_reuse_is_set_per_hub_and_covers_children() -> None:
    reusing = TaskHubGrpcClient(host_address=GRPC, metadata=REUSING)
    assert [run(default, "nightly", length).serialized_output for length in (1, 2)] == ["1", None]
    assert [run(reusing, "nightly", length).serialized_output for length in (1, 2)] == ["1", "2"]
    assert run(reusing, "measure", 3, "fixed").serialized_output == "3"
    reusing.schedule_new_orchestration(level, input=2, instance_id="fixed")
    assert "exists" in run(reusing, "nightly", 4, "parent").failure_details.message, "a running instance stays"
    assert http("POST", "/api/v1/hubs/Reusing/limits", '{"id_reuse_policy": "inherit"}')[0] == 200
    assert "orchestration instance already exists" in refusal(lambda: run(reusing, "nightly", 5, "parent"))


def an_exact_hub_name_wins() -> None:
    def statuses() -> list[int]:
        return [http("GET", f"{FUNCTIONS}/instances/parent?taskHub={hub}")[0] for hub in spellings]

    spellings = "Reusing", "REUSING", "reusing"
    assert statuses() == [200, 200, 200]
    assert http("POST", "/api/v1/hubs", '{"name": "REUSING", "partitions": 1}')[0] == 201
    assert statuses() == [200, 404, 404]
    assert http("DELETE", "/api/v1/hubs/REUSING")[0] == 200
    assert statuses() == [200, 410, 200]


def bodies_and_ids_are_accepted_as_by_azure() -> None:
    marked = [(codec, "utf-8") for codec in ("utf-8-sig", "utf-16", "utf-32")]
    for codec, charset in [*marked, ("utf-16be", '"UTF-16BE"'), ("latin1", "ISO-8859-1"), ("utf-8", "ISO-8859-1")]:
        instance = codec.ljust(256, "x")
        assert http("POST", f"{FUNCTIONS}/orchestrators/idle/{instance}", '"Zoë"'.encode(codec), charset)[0] == 202
        assert http("GET", f"{FUNCTIONS}/instances/{instance}")[1]["input"] == "Zoë", codec
    assert http("POST", f"{FUNCTIONS}/orchestrators/idle/{'x' * 257}")[0] == 400
    assert http("POST", f"{FUNCTIONS}/orchestrators/idle", b'"\xff"')[0] == 400


def refusals_are_clear_and_bounded() -> None:
    backend = grpc.insecure_channel(GRPC).unary_unary("/durabletask.protos.backend.v1.BackendService/GetInstance")
    assert refusal(lambda: backend(b"")).startswith("UNIMPLEMENTED OL-2110")
    assert "no such instance exists" in refusal(lambda: default.raise_orchestration_event("missing", "go"))
    assert refusal(lambda: default.get_orchestration_state("@a@" + "é" * 50_000)).endswith("not an orchestration id")
    status, problem = http("POST", "/api/v1/hubs", json.dumps({"x" * 100_000: 1}))
    assert status == 422 and len(problem["detail"]) <= 4096 and "expected one of" in problem["detail"]
    with connect(HTTP) as stream:
        head = "Host: localhost\r\nContent-Length: 999999999\r\nExpect: 100-continue"
        stream.sendall(f"POST {FUNCTIONS}/orchestrators/idle HTTP/1.1\r\n{head}\r\n\r\n".encode())
        assert stream.makefile().readline().startswith("HTTP/1.1 413")


def an_array_does_not_stand_for_an_object() -> None:
    status, problem = http("POST", "/api/v1/hubs/default/backup/diff", '{"source": []}')
    assert (status, problem["detail"]) == (422, "body.source must be a JSON object, not an array"), problem
    assert http("POST", "/api/v1/hubs", '{"name": "positional", "partitions": 1, "placement": []}')[0] == 422
    assert http("POST", "/api/v1/hubs/default/instances", '{"name": "idle", "input": [[]]}')[0] < 300


def start_an_instance_for_the_cli_to_show() -> None:
    body = '{"deep": ' + "[" * 200 + "]" * 200 + r', "half": "\ud83d", "plain": 1}'
    assert http("POST", f"{FUNCTIONS}/orchestrators/level/unusual", body)[0] == 202
    default.wait_for_orchestration_completion("unusual", timeout=TIMEOUT)


with worker(channel=grpc.insecure_channel(GRPC, compression=grpc.Compression.Gzip)), worker(metadata=REUSING):
    compressed_results_arrive_or_fail_their_activity()
    a_history_has_inputs_unless_they_are_turned_off()
    a_termination_reason_reaches_all_descendants()
    id_reuse_is_set_per_hub_and_covers_children()
    start_an_instance_for_the_cli_to_show()
an_exact_hub_name_wins()
bodies_and_ids_are_accepted_as_by_azure()
refusals_are_clear_and_bounded()
an_array_does_not_stand_for_an_object()

"""Scenarios for isolation.rs, which sets the limits: `isolation.py SCENARIO HOST:PORT`."""

import os
import subprocess
import sys
import threading

import grpc
from durabletask.client import TaskHubGrpcClient
from durabletask.entities import EntityInstanceId
from durabletask.grpc_options import GrpcChannelOptions
from durabletask.worker import TaskHubGrpcWorker

DEADLINE = 90
LARGE = GrpcChannelOptions(max_receive_message_length=64 << 20)
SCENARIO, ADDRESS = sys.argv[1:]
client = TaskHubGrpcClient(host_address=ADDRESS)
never = threading.Event()


def job(ctx, activity):
    yield ctx.call_activity(activity)


def collect(ctx, _):
    total = 0
    while text := (yield ctx.wait_for_external_event("part")):
        total += len(text)
    return total


def relay(ctx, count):
    if not (yield ctx.wait_for_external_event("part")):
        return count
    ctx.continue_as_new(count + 1, save_events=True)


def start_worker(*activities, **options):
    worker = TaskHubGrpcWorker(host_address=ADDRESS, **options)
    worker.add_orchestrator(job)
    worker.add_orchestrator(collect)
    worker.add_orchestrator(relay)
    for activity in activities:
        worker.add_activity(activity)
    worker.start()


def start_jobs(activity, count):
    return [client.schedule_new_orchestration(job, input=activity, instance_id=f"{activity}-{n}") for n in range(count)]


def ended(instance, status="COMPLETED"):
    state = client.wait_for_orchestration_completion(instance, timeout=DEADLINE)
    assert state.runtime_status.name == status, state
    return state


def throttled():
    running, peaks = set(), []

    def fragile(ctx, _):
        running.add(ctx.orchestration_id)
        peaks.append(len(running))
        never.wait(0.2)
        running.discard(ctx.orchestration_id)

    instances = start_jobs("fragile", 16)
    for _ in range(2):
        start_worker(fragile)
    for instance in instances:
        ended(instance)
    assert max(peaks) <= 2, peaks


def hung():
    runs = []

    def hang(_, __):
        runs.append(1)
        never.wait()

    start_worker(hang)
    failure = ended(start_jobs("hang", 1)[0], "FAILED").failure_details
    assert "timed out" in failure.message and len(runs) <= 2, (failure, runs)


def crashing_worker():
    def crash(_, __):
        never.wait(0.2)
        os._exit(9)

    def healthy(_, __):
        never.wait(1)

    start_worker(crash, healthy)
    sys.stdin.read()  # Returns when the parent exits.


def poisoned():
    def supervise():
        for _ in range(30):
            with subprocess.Popen([sys.executable, __file__, "crashing_worker", ADDRESS], stdin=subprocess.PIPE) as it:
                it.wait()

    healthy, [poison] = start_jobs("healthy", 4), start_jobs("crash", 1)
    threading.Thread(target=supervise, daemon=True).start()
    assert "delivered 2 times" in ended(poison, "FAILED").failure_details.message
    for instance in healthy:
        ended(instance)


def start_collector(instance):
    client.schedule_new_orchestration(collect, instance_id=instance)
    client.wait_for_orchestration_start(instance, timeout=DEADLINE)
    return lambda size: client.raise_orchestration_event(instance, "part", data="x" * size)


def declared_size():
    start_worker(channel_options=LARGE, metadata=[("outlast-max-work-item", "16MiB")])
    send = start_collector("declared")
    start_worker()
    for size in (5_000_000, 1, 1, 0):
        send(size)
    assert ended("declared").serialized_output == "5000002"


def backlog():
    """Pending events exceed the size limit of a response, so one turn must not get them all."""
    client.schedule_new_orchestration(relay, instance_id="relay", input=0)
    for size in [3_500_000] * 6 + [0]:
        client.raise_orchestration_event("relay", "part", data="x" * size)
    start_worker(channel_options=LARGE, metadata=[("outlast-max-work-item", "64MiB")])
    assert ended("relay").serialized_output == "6"


def assert_refused(request):
    try:
        request()
    except grpc.RpcError as error:
        assert error.code() == grpc.StatusCode.INVALID_ARGUMENT and "--max-work-item" in error.details(), error
    else:
        raise AssertionError("an undeliverable request was acknowledged")


def oversized():
    """The instance `large` starts while the last known worker could receive it."""
    client.schedule_new_orchestration(collect, instance_id="large", input="x" * 5_000_000)
    start_worker()
    send = start_collector("healthy")
    send(3_000_000)
    assert_refused(lambda: send(2_000_000))
    assert_refused(lambda: client.signal_entity(EntityInstanceId("store", "a"), "put", input="x" * 5_000_000))
    send(0)
    assert ended("healthy").serialized_output == "3000000"


def resumed():
    start_worker(channel_options=LARGE)
    state = client.wait_for_orchestration_start("large", fetch_payloads=False, timeout=DEADLINE)
    assert state.runtime_status.name == "RUNNING", state


# A normal exit would wait for hung activities.
try:
    globals()[SCENARIO]()
except Exception:
    sys.excepthook(*sys.exc_info())
    os._exit(1)
os._exit(0)

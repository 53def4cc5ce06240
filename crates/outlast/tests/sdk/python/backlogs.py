"""Eternal orchestrations that work through waiting events: `backlogs.py ADDRESS HTTP`."""

import sys
import urllib.request

from durabletask.client import OrchestrationStatus, TaskHubGrpcClient
from durabletask.worker import TaskHubGrpcWorker

COUNTERS = ["outlast_log_written_bytes_total", "outlast_work_items_sent_bytes_total"]


def handle(_, number: int) -> int:
    return number


def inbox_loop(ctx, state):
    """Takes one event in each execution, and fails unless it is the next."""
    if state["next"] == state.get("last_at"):
        yield ctx.wait_for_external_event("last")
    item = yield ctx.wait_for_external_event("item")
    assert item["number"] == state["next"], f"got {item['number']} instead of {state['next']}"
    if state.get("calls"):
        yield ctx.call_activity(handle, input=item["number"])
    if state["next"] + 1 < state["count"]:
        ctx.continue_as_new({**state, "next": state["next"] + 1}, save_events=True)


def counters():
    lines = urllib.request.urlopen(f"{sys.argv[2]}/metrics").read().decode().splitlines()
    return [sum(int(line.split()[-1]) for line in lines if line.startswith(name)) for name in COUNTERS]


def bytes_per_event(count, **options):
    """Bytes logged and sent while a worker consumes events that were all waiting for it."""
    instance = client.schedule_new_orchestration(inbox_loop, input={"next": 0, "count": count, **options})
    for number in range(count):
        client.raise_orchestration_event(instance, "item", data={"number": number, "text": "x" * 300})
    client.raise_orchestration_event(instance, "last")
    before = counters()
    with TaskHubGrpcWorker(host_address=sys.argv[1]) as worker:
        worker.add_orchestrator(inbox_loop)
        worker.add_activity(handle)
        worker.start()
        state = client.wait_for_orchestration_completion(instance, timeout=200)
    assert state.runtime_status == OrchestrationStatus.COMPLETED, state.failure_details
    logged, sent = ((after - earlier) // count for earlier, after in zip(before, counters(), strict=True))
    print(f"{count} events, {options}: {logged} bytes logged and {sent} sent for each")
    return logged, sent


client = TaskHubGrpcClient(host_address=sys.argv[1])
for few, many in zip(bytes_per_event(30, last_at=2), bytes_per_event(300, last_at=2), strict=True):
    assert 0 < many < 2 * few
# An activity's result follows all waiting events, so each execution is sent them.
few, many = (bytes_per_event(count, calls=True)[0] for count in (10, 100))
assert 0 < many < 2 * few

"""Rewinds and resets on a hub that fails non-deterministic instances, and an entity that signals itself.

Usage: repairs.py GRPC HTTP BINARY
"""

import json
import subprocess
import sys
import threading
from collections import Counter
from datetime import UTC, datetime, timedelta

from checks import TIMEOUT
from durabletask import client, task, worker
from durabletask.entities import EntityInstanceId
from entities import eventually

GRPC, HTTP, BINARY = sys.argv[1:]
LARGE = "x" * 200_000
ACCOUNTS = [EntityInstanceId("account", key) for key in "ab"]
hub = client.TaskHubGrpcClient(host_address=GRPC)
runs, broken, released = Counter(), set(), threading.Event()


def run(line, code=0):
    command = [BINARY, *line.split(), "--server", HTTP, "-o", "json"]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT)
    assert done.returncode == code, done
    return done.stderr + done.stdout if code else json.loads(done.stdout)


def start(orchestration, id):
    hub.schedule_new_orchestration(orchestration, instance_id=id)


def ended(id):
    state = hub.wait_for_orchestration_completion(id, timeout=TIMEOUT)
    return json.loads(state.serialized_output) if state.serialized_output else state.runtime_status.name


def reaches(id, status):
    eventually(id, lambda: hub.get_orchestration_state(id).serialized_custom_status, json.dumps(status))


def number(id, kind):
    return next(it["number"] for it in run(f"instance history {id}")["events"] if it["kind"] == kind)


def step(_, name):
    runs[name] += 1
    if name in broken:
        raise ValueError(f"{name} is declined")
    return runs[name]


def slow(_, text):
    runs["slow"] += 1
    assert released.wait(TIMEOUT)
    return len(text)


def first_step(ctx):
    return ctx.create_timer(timedelta(0)) if "release" in broken else ctx.call_activity(step, input="reserve")


def order(ctx, _):
    yield first_step(ctx)
    try:
        yield ctx.call_activity(step, input="card")
    except task.TaskFailedError:
        ctx.set_custom_status("declined")
    yield ctx.wait_for_external_event("wake")
    return (yield ctx.wait_for_external_event("approval"))


def account(ctx, amount):
    ctx.set_state(ctx.get_state(int, 0) + amount)


def transfer(ctx, _):
    yield first_step(ctx)
    with (yield ctx.lock_entities(ACCOUNTS)):
        yield ctx.call_entity(ACCOUNTS[0], "add", -10)
        ctx.set_custom_status("debited")
        yield ctx.wait_for_external_event("wake")
        yield ctx.call_entity(ACCOUNTS[1], "add", 10)
    return "moved"


def payment(ctx, name):
    return (yield ctx.call_activity(step, input=name))


def tree(ctx, _):
    return (yield ctx.call_sub_orchestrator(payment, input=ctx.instance_id))


def shipment(ctx, _):
    packing = ctx.call_activity(slow, input=LARGE)
    label = yield ctx.call_sub_orchestrator(payment, input="label")
    note = yield ctx.wait_for_external_event("note")
    ctx.set_custom_status(label)
    return [label, len(note), (yield packing)]


def review(ctx, name):
    check, verdict = ctx.call_activity(step, input=name), ctx.wait_for_external_event("verdict")
    if (yield task.when_any([check, verdict])) is verdict:
        return "unchecked"
    ctx.set_custom_status("checked")
    return len((yield verdict))


def board(ctx, _):
    return (yield task.when_all([ctx.call_sub_orchestrator(review, input=name) for name in ("law", "tax")]))


def merger(ctx, _):
    attempt = yield ctx.call_activity(step, input="merger")
    return (yield ctx.call_sub_orchestrator(board, input=attempt, instance_id=f"board-{attempt // 2}"))


def clock(ctx, _):
    ctx.set_state(ctx.get_state(int, 0) + 1)
    ctx.signal_entity(ctx.entity_id, "tick", signal_time=datetime.now(UTC) + timedelta(days=1))


def a_bad_release_repeats_and_loses_nothing():
    broken.add("card")
    start(order, "order")
    start(transfer, "transfer")
    reaches("order", "declined")
    reaches("transfer", "debited")
    broken.add("release")
    for id in ("order", "transfer"):
        hub.raise_orchestration_event(id, "wake")
        assert ended(id) == "FAILED"
    hub.raise_orchestration_event("order", "approval", data="approved")
    broken.clear()
    assert "No step runs again" in run("instance rewind order")["instances"][0]["plan"]["warnings"][0]
    run("instance rewind transfer")
    assert (ended("order"), runs["card"], ended("transfer")) == ("approved", 1, "moved")
    assert [run(f"entity show {it}")["state"] for it in ACCOUNTS] == [-10, 10]

    refusal = run(f"instance rewind transfer --to {number('transfer', 'EntityOperationCalled')} --yes", code=1)
    assert f"nearest valid event is {number('transfer', 'EntityLockRequested')} " in refusal, refusal


def a_running_instance_is_reset():
    start(shipment, "shipment")
    hub.raise_orchestration_event("shipment", "note", data=LARGE)
    reaches("shipment", 1)
    reset = f"instance rewind shipment --to {number('shipment', 'SubOrchestrationInstanceCreated')}"
    effects = {it["name"]: it["effect"] for it in run(f"{reset} --dry-run")["plan"]["steps"]}
    assert (effects["slow"], effects["payment"]) == ("continues", "runs again"), effects
    run(reset, code=5)
    run(f"{reset} --yes")
    reaches("shipment", 2)
    released.set()
    assert (ended("shipment"), runs["slow"]) == ([2, len(LARGE), len(LARGE)], 1)
    assert "OL-2161" in run("instance raise shipment note", code=1)


def descendants_get_their_events_again_after_the_same_steps():
    start(merger, "merger")
    eventually("the reviews", lambda: (runs["law"], runs["tax"]), (1, 1))
    for id, verdict in (("board-0:0001", LARGE), ("board-0:0002", "yes")):
        reaches(id, "checked")
        hub.raise_orchestration_event(id, "verdict", data=verdict)
    assert ended("merger") == [len(LARGE), 3]
    reset = "instance rewind merger --to 1 --yes"
    # First under new ids, then under the same ones.
    for attempt in (2, 3):
        steps = run(reset)["instances"][0]["plan"]["steps"]
        assert [it["name"] for it in steps if it["effect"] == "delivered again"] == ["verdict"] * 2, steps
        assert (ended("merger"), runs["law"]) == ([len(LARGE), 3], attempt)
    run("instance purge board-1:0002 --yes")
    assert "OL-2162" in run(reset, code=1)
    run(f"{reset} --allow-event-loss")
    eventually("the reviews", lambda: runs["tax"], 4)
    reaches("board-2:0002", "checked")
    hub.raise_orchestration_event("board-2:0002", "verdict", data="no")
    assert ended("merger") == [len(LARGE), 2]


def bulk_actions_go_through_roots():
    for verb in ("restart", "rewind"):
        broken.add(verb)
        start(tree, verb)
        assert ended(verb) == "FAILED"
        broken.clear()
        assert [run(f"instance count --status failed {it}")["count"] for it in ("", "--roots")] == [2, 1]
        assert run(f"instance {verb} --status failed --yes")["matched"] == 1
        assert (ended(verb), runs[verb]) == (2, 2)


def an_entity_is_stopped():
    def scheduled():
        return [it["operation"] for it in run("entity signals @clock@a")["signals"]]

    run("entity signal @Clock@a tick")
    eventually("the next tick", scheduled, ["tick"])
    run("entity stop @clock@a --yes")
    run("entity signal @clock@a tick")
    eventually("the last tick", lambda: run("entity show @clock@a")["state"], 2)
    assert run("entity signals @clock@a") == {"schema": 1, "signals": [], "stopped": True}
    assert run("entity show @clock@a")["stopped"]
    assert [it["id"] for it in run("entity list")["entities"] if it["stopped"]] == ["@clock@a"]
    run("entity resume @clock@a")
    assert not run("entity show @clock@a")["stopped"]
    run("entity signal @clock@a tick")
    eventually("the next tick", scheduled, ["tick"])


def main():
    with worker.TaskHubGrpcWorker(host_address=GRPC) as running:
        for it in (order, transfer, payment, tree, shipment, review, board, merger):
            running.add_orchestrator(it)
        for it in (step, slow):
            running.add_activity(it)
        for it in (account, clock):
            running.add_entity(it)
        running.start()
        a_running_instance_is_reset()
        descendants_get_their_events_again_after_the_same_steps()
        bulk_actions_go_through_roots()
        an_entity_is_stopped()
        a_bad_release_repeats_and_loses_nothing()


if __name__ == "__main__":
    main()

"""A worker for entity calls, events with a start and the code check: replies.py HOST:PORT RELEASE [ID...]

The release "bad" changes each order as the start of its id says. With ids, the program also starts those orders, and
prints "waiting" once they all wait.
"""

import logging
import signal
import sys

from checks import until
from durabletask.client import TaskHubGrpcClient
from durabletask.worker import TaskHubGrpcWorker

ADDRESS, RELEASE, *ORDERS = sys.argv[1:]


def counter(ctx, amount):
    if amount < 0:
        raise ValueError("negative amount")
    ctx.set_state(ctx.get_state(int, 0) + amount)
    return ctx.get_state(int, 0)


def cart(ctx, owner):
    items = []
    while (item := (yield ctx.wait_for_external_event("add"))) != "done":
        items.append(item)
    return [owner, sorted(items)]


def order(ctx, _):
    change = ctx.instance_id.split("-")[0] if RELEASE == "bad" else None
    steps = {
        "renamed": ["reserve", "bill"],
        "removed": ["charge"],
        "reordered": ["charge", "reserve"],
        "returns": ["reserve"],
    }
    for step in steps.get(change, ["reserve", "charge"]):
        yield ctx.call_activity(step, input=RELEASE)
    if change in ("returns", "skips"):
        return "too early"
    if change == "throws":
        raise KeyError(ctx.instance_id)
    if RELEASE == "compatible":
        yield ctx.call_activity("notify")
    ctx.set_custom_status("waiting")
    return (yield ctx.wait_for_external_event("approval"))


def reserve(_, __):
    print("activity")


def charge(_, __):
    print("activity")


def notify(_, __):
    print("activity")


logging.disable(logging.CRITICAL)
worker = TaskHubGrpcWorker(host_address=ADDRESS)
worker.add_entity(counter)
for orchestrator in (cart, order):
    worker.add_orchestrator(orchestrator)
for activity in (reserve, charge, notify):
    worker.add_activity(activity)
worker.start()

client = TaskHubGrpcClient(host_address=ADDRESS)
for instance in ORDERS:
    client.schedule_new_orchestration(order, instance_id=instance)
for instance in ORDERS:
    until(lambda instance=instance: client.get_orchestration_state(instance).serialized_custom_status)
print("waiting")
signal.pause()

"""Three releases of one app, on a hub that holds instances: holding.py HOST:PORT first|bad|rolled_back"""

import logging
import os
import signal
import sys
from datetime import timedelta

from checks import TIMEOUT, until
from durabletask.client import TaskHubGrpcClient
from durabletask.entities import EntityInstanceId
from durabletask.worker import TaskHubGrpcWorker

ADDRESS, RELEASE = sys.argv[1:]
ORDERS = ["renames", "throws", "continues", "returns", "cancelled"]
charges = []


def charge(ctx, _):
    charges.append(ctx.orchestration_id)


def account(_, amount):
    return amount


def order(ctx, _):
    change = ctx.instance_id if RELEASE == "bad" else None
    if change == "continues":
        return ctx.continue_as_new(None)
    yield ctx.call_activity("renamed" if change in ("renames", "cancelled") else "charge")
    if change == "returns":
        return "too early"
    entity = EntityInstanceId("account", ctx.instance_id)
    with (yield ctx.lock_entities([entity])):
        if change == "throws":
            raise KeyError("<missing>")
        yield ctx.call_entity(entity, "add", -7)
        ctx.set_custom_status("locked")
        amount = yield ctx.wait_for_external_event("approval")
        return (yield ctx.call_entity(entity, "add", amount))


def declined(ctx, _):
    yield ctx.create_timer(timedelta(milliseconds=1))
    raise ValueError("an ordinary failure")


def ended(instance):
    return client.wait_for_orchestration_completion(instance, timeout=TIMEOUT)


logging.disable(logging.CRITICAL)
client, worker = TaskHubGrpcClient(host_address=ADDRESS), TaskHubGrpcWorker(host_address=ADDRESS)
worker.add_orchestrator(order)
worker.add_orchestrator(declined)
worker.add_activity(charge)
worker.add_entity(account)
worker.start()

if RELEASE == "first":
    for instance in ORDERS:
        client.schedule_new_orchestration(order, instance_id=instance)
    assert ended(client.schedule_new_orchestration(declined)).runtime_status.name == "FAILED"
    until(lambda: all(client.get_orchestration_state(it).serialized_custom_status for it in ORDERS))
elif RELEASE == "bad":
    for instance in ORDERS:
        client.raise_orchestration_event(instance, "approval", data=7)
    signal.pause()
else:
    assert [ended(it).serialized_output for it in ORDERS[:4]] == ["7"] * 4
    assert not charges, charges
os._exit(0)

"""A worker whose instances keep a child running, keep an entity locked or call one: `relations.py HOST:PORT`."""

import sys
import threading

from durabletask.entities import EntityInstanceId
from durabletask.worker import TaskHubGrpcWorker


def parent(ctx, _):
    yield ctx.call_sub_orchestrator(holder, instance_id=f"{ctx.instance_id} child")


def holder(ctx, _):
    with (yield ctx.lock_entities([EntityInstanceId("shelf", ctx.instance_id)])):
        ctx.set_custom_status("locked")
        yield ctx.wait_for_external_event("release")


def payment(ctx, _):
    yield ctx.call_entity(EntityInstanceId("account", ctx.instance_id), "pay")


def account(ctx, _):
    ctx.set_state(1)


with TaskHubGrpcWorker(host_address=sys.argv[1], metadata=[("taskhub", "orders")]) as worker:
    worker.add_orchestrator(parent)
    worker.add_orchestrator(holder)
    worker.add_orchestrator(payment)
    worker.add_entity(account)
    worker.start()
    threading.Event().wait()

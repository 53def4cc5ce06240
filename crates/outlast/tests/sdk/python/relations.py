"""A worker whose instances keep a child running or an entity locked: `relations.py HOST:PORT`."""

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


with TaskHubGrpcWorker(host_address=sys.argv[1], metadata=[("taskhub", "orders")]) as worker:
    worker.add_orchestrator(parent)
    worker.add_orchestrator(holder)
    worker.start()
    threading.Event().wait()

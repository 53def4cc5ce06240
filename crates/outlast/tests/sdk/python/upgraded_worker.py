"""A hosted worker whose release is chosen by the variable RELEASE.

`failing` fails every greeting, `retiring` no longer registers `waits`, and `incompatible` removes a step from it.
In `unpaid` an activity fails, and is retried much later. In `hanging` the next one never returns.
Other values are good releases. The activity of `doomed` fails in all of them.
HUB overrides the task hub. With PART, a worker runs only `waits`, or the `rest` without sending filters.
"""

import os
import signal
import threading
from collections.abc import Generator
from datetime import timedelta

from durabletask import task
from durabletask.worker import TaskHubGrpcWorker

RELEASE = os.environ["RELEASE"]
PART = os.environ.get("PART")


def greet(_: task.OrchestrationContext, __: object) -> str:
    if RELEASE == "failing":
        raise ValueError("this release is broken")
    return RELEASE


def waits(ctx: task.OrchestrationContext, _: object) -> Generator[task.Task[object], object]:
    if RELEASE != "incompatible":
        ctx.create_timer(timedelta(days=1))
    yield ctx.wait_for_external_event("go")


def charge(_: task.ActivityContext, __: object) -> None:
    if RELEASE == "unpaid":
        raise ValueError("wrong password")


def ship(_: task.ActivityContext, parcel: int) -> None:
    if parcel < 0:
        raise ValueError("no such parcel")
    if RELEASE == "hanging":
        threading.Event().wait()


def order(ctx: task.OrchestrationContext, _: object) -> Generator[object, object]:
    policy = task.RetryPolicy(first_retry_interval=timedelta(hours=1), max_number_of_attempts=2)
    yield task.when_all([ctx.call_activity(charge, input=n, retry_policy=policy) for n in range(3)])
    yield ctx.call_activity(ship, input=1)


def doomed(ctx: task.OrchestrationContext, _: object) -> Generator[object, object]:
    policy = task.RetryPolicy(first_retry_interval=timedelta(seconds=0.5), max_number_of_attempts=1000)
    yield ctx.call_activity(ship, input=-1, retry_policy=policy)


metadata = [("taskhub", os.environ.get("HUB", "default"))]
worker = TaskHubGrpcWorker(host_address=os.environ["OUTLAST_GRPC_ADDRESS"], metadata=metadata)
if PART != "waits":
    worker.add_orchestrator(greet)
    worker.add_orchestrator(order)
    worker.add_orchestrator(doomed)
    worker.add_activity(charge)
    worker.add_activity(ship)
if RELEASE != "retiring" and PART != "rest":
    worker.add_orchestrator(waits)
if PART != "rest":
    worker.use_work_item_filters()
worker.start()
signal.pause()

"""A hosted worker whose release is chosen by the variable RELEASE.

`failing` fails every greeting, `retiring` no longer registers `waits`, and `incompatible` removes a step from it.
Other values are good releases.
"""

import os
import signal
from collections.abc import Generator
from datetime import timedelta

from durabletask import task
from durabletask.worker import TaskHubGrpcWorker

RELEASE = os.environ["RELEASE"]


def greet(_: task.OrchestrationContext, __: object) -> str:
    if RELEASE == "failing":
        raise ValueError("this release is broken")
    return RELEASE


def waits(ctx: task.OrchestrationContext, _: object) -> Generator[task.Task[object], object, None]:
    if RELEASE != "incompatible":
        ctx.create_timer(timedelta(days=1))
    yield ctx.wait_for_external_event("go")


worker = TaskHubGrpcWorker(host_address=os.environ["OUTLAST_GRPC_ADDRESS"])
worker.add_orchestrator(greet)
if RELEASE != "retiring":
    worker.add_orchestrator(waits)
worker.use_work_item_filters()
worker.start()
signal.pause()

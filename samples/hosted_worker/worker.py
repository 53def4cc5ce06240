"""A worker that Outlast hosts. Its endpoint, task hub and credential come from the environment.

    outlast service create shop --instances -1 --wait -- python3 "$PWD/worker.py"
    outlast instance start order --id order-7 --input 7
    outlast instance raise order-7 packed
"""

import os
import signal
from collections.abc import Generator
from typing import Any

from durabletask import task
from durabletask.worker import TaskHubGrpcWorker


def order(ctx: task.OrchestrationContext, number: int) -> Generator[task.Task[Any], Any, list[str]]:
    charged = yield ctx.call_activity(charge, input=number)
    yield ctx.wait_for_external_event("packed")
    shipped = yield ctx.call_activity(ship, input=number)
    return [charged, shipped]


def charge(_: task.ActivityContext, number: int) -> str:
    return f"charged {number}"


def ship(_: task.ActivityContext, number: int) -> str:
    print(f"shipping order {number} from {os.environ['OUTLAST_NODE']}")
    return f"shipped {number}"


def connect() -> TaskHubGrpcWorker:
    metadata = [("taskhub", os.environ["OUTLAST_HUB"])]
    if token := os.environ.get("OUTLAST_TOKEN"):
        metadata.append(("authorization", f"Bearer {token}"))
    if ca := os.environ.get("OUTLAST_CA"):
        os.environ["GRPC_DEFAULT_SSL_ROOTS_FILE_PATH"] = ca
    # The SDK uses TLS if the endpoint starts with https://.
    return TaskHubGrpcWorker(host_address=os.environ["OUTLAST_ENDPOINT"], metadata=metadata)


def main() -> None:
    # Blocked before any thread starts, so that only sigwait receives it.
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    with connect() as worker:
        orchestrator: task.Orchestrator[int, list[str]] = order
        worker.add_orchestrator(orchestrator)
        worker.add_activity(charge)
        worker.add_activity(ship)
        worker.start()  # type: ignore[no-untyped-call]
        signal.sigwait([signal.SIGTERM])


if __name__ == "__main__":
    main()

"""A worker whose long activity reports its progress, and stops when its result is no longer wanted.

heartbeat.py [GRPC_ADDRESS [HUB_URL]]
"""

import json
import os
import sys
import threading
import time
import urllib.parse
import urllib.request
from collections.abc import Generator
from typing import Any

from durabletask.task import ActivityContext, OrchestrationContext, Orchestrator, Task, TaskFailedError
from durabletask.worker import TaskHubGrpcWorker


def heartbeat(hub_url: str, ctx: ActivityContext, progress: object) -> bool:
    """Reports that the activity is alive, and returns whether it should stop."""
    instance = urllib.parse.quote(ctx.orchestration_id, safe="")
    request = urllib.request.Request(
        f"{hub_url}/instances/{instance}/activities/{ctx.task_id}/heartbeat",
        data=json.dumps({"progress": progress}).encode(),
        headers={"Content-Type": "application/json"},
    )
    if token := os.environ.get("OUTLAST_TOKEN"):
        request.add_header("Authorization", f"Bearer {token}")
    try:
        with urllib.request.urlopen(request, timeout=5) as response:
            return bool(json.load(response)["cancelled"])
    except OSError as error:
        # A missed heartbeat is no reason to stop.
        print(f"heartbeat failed: {error}", file=sys.stderr)
        return False


def refund(ctx: ActivityContext, _: None) -> None:
    print(f"refunded {ctx.orchestration_id}")


def order(ctx: OrchestrationContext, boxes: int) -> Generator[Task[Any], Any, str]:
    try:
        yield ctx.call_activity("pack", input=boxes)
    except TaskFailedError as error:
        yield ctx.call_activity("refund")
        return f"refunded after {error.details.error_type}"
    return "packed"


def register(worker: TaskHubGrpcWorker, hub_url: str) -> None:
    def pack(ctx: ActivityContext, boxes: int) -> int:
        for packed in range(boxes):
            if heartbeat(hub_url, ctx, {"packed": packed, "of": boxes}):
                print(f"stopped packing {ctx.orchestration_id}")
                raise RuntimeError("the result is no longer wanted")
            time.sleep(0.2)  # Packs one box.
        return boxes

    orchestrator: Orchestrator[int, str] = order
    worker.add_orchestrator(orchestrator)
    worker.add_activity(pack)
    worker.add_activity(refund)


def main(address: str = "localhost:4001", hub_url: str = "http://localhost:4002/api/v1/hubs/default") -> None:
    with TaskHubGrpcWorker(host_address=address) as worker:
        register(worker, hub_url)
        worker.start()  # type: ignore[no-untyped-call]
        threading.Event().wait()


if __name__ == "__main__":
    main(*sys.argv[1:])

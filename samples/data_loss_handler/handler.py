"""A data-loss handler: it alerts, compares the recovered hub with its backup, and waits for approval.

    outlast hub create ops
    outlast recovery policy orders --handler ops/on_data_loss
    python handler.py localhost:4001 http://localhost:4002

Set OUTLAST_TOKEN if the cluster requires credentials.
"""

import json
import os
import sys
import threading
import urllib.request
from collections.abc import Generator
from typing import Any

from durabletask import task
from durabletask.worker import TaskHubGrpcWorker

HUB = "ops"
GRPC = sys.argv[1] if len(sys.argv) > 1 else "localhost:4001"
HTTP = sys.argv[2] if len(sys.argv) > 2 else "http://localhost:4002"
AUTH = {"authorization": f"Bearer {token}"} if (token := os.environ.get("OUTLAST_TOKEN")) else {}


def on_data_loss(ctx: task.OrchestrationContext, receipt: dict[str, Any]) -> Generator[task.Task[Any], Any, str]:
    hub = receipt["hub"]
    yield ctx.call_activity(alert, input=f"{hub} is frozen: data loss is {receipt['data_loss']}")
    comparison = "it has no backup"
    if "archive" in receipt:
        try:
            comparison = yield ctx.call_activity(compare_with_backup, input=hub)
        except task.TaskFailedError as error:
            comparison = f"the comparison with its backup failed: {error}"
    ctx.set_custom_status(comparison)
    approve = f"outlast instance raise {ctx.instance_id} decision --hub {HUB} --data '\"keep\"'"
    while True:
        yield ctx.call_activity(alert, input=f'{hub}: {comparison}. Answer "keep" or "restore": {approve}')
        decision = yield ctx.wait_for_external_event("decision")
        if decision in ("keep", "restore"):
            return str(decision)


def alert(_: task.ActivityContext, message: str) -> None:
    """Replace this with a call to your paging service."""
    print(f"ALERT {message}\n", end="", flush=True)  # One write, because activities run in threads.


def compare_with_backup(_: task.ActivityContext, hub: str) -> str:
    job = admin_api(f"hubs/{hub}/backup/diff", {"source": {}})
    while "result" not in job:  # The server holds each request for a second.
        job = admin_api(f"backup/tasks/{job['id']}")
    diff = job["result"]["diff"]
    kinds = [diff[kind] for kind in ("instances", "entities", "collections") if kind in diff]
    lost, gained, changed = (sum(kind[it] for kind in kinds) for it in ("added", "removed", "changed"))
    return f"a restore would drop {lost} instances, entities and collections, bring back {gained} and change {changed}"


def admin_api(path: str, body: object = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"{HTTP}/api/v1/{path}", data, {"content-type": "application/json", **AUTH})
    with urllib.request.urlopen(request, timeout=60) as response:
        return json.load(response)


def main() -> None:
    worker = TaskHubGrpcWorker(host_address=GRPC, metadata=[("taskhub", HUB), *AUTH.items()])
    handler: task.Orchestrator[dict[str, Any], str] = on_data_loss
    worker.add_orchestrator(handler)
    worker.add_activity(alert)
    worker.add_activity(compare_with_backup)
    with worker:
        worker.start()  # type: ignore[no-untyped-call]
        threading.Event().wait()


if __name__ == "__main__":
    main()

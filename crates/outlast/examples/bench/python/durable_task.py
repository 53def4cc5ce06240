"""The sequence on the published Durable Task SDK. Usage: durable_task.py worker|client ADDRESS"""

import asyncio
import json
import logging
import sys
from collections.abc import Generator
from concurrent.futures import ThreadPoolExecutor

import load
from durabletask import task
from durabletask.client import TaskHubGrpcClient
from durabletask.worker import TaskHubGrpcWorker


def greet(_: task.ActivityContext, name: str) -> str:
    return f"Hello {name}!"


def sequence(ctx: task.OrchestrationContext, first: int) -> Generator[task.Task[str], str, str]:
    greetings = ""
    for number in range(first, first + load.STEPS):
        greetings += yield ctx.call_activity(greet, input=str(number))
    return greetings


def run_worker(address: str) -> None:
    orchestrator: task.Orchestrator[int, str] = sequence
    with TaskHubGrpcWorker(host_address=address) as worker:
        worker.add_orchestrator(orchestrator)
        worker.add_activity(greet)
        worker.start()  # type: ignore[no-untyped-call]
        sys.stdin.read()


def run_client(address: str) -> None:
    client = TaskHubGrpcClient(host_address=address)

    def run(first: int) -> object:
        instance = client.schedule_new_orchestration("sequence", input=first)
        state = client.wait_for_orchestration_completion(instance, timeout=load.TIMEOUT_SECONDS)
        if state is None or state.serialized_output is None:
            raise ValueError(f"{instance} has no output: {state}")
        return json.loads(state.serialized_output)

    # Threads start on demand, one for each sequence in flight.
    with ThreadPoolExecutor(512) as threads:
        asyncio.run(load.serve(lambda first: asyncio.wrap_future(threads.submit(run, first))))


if __name__ == "__main__":
    logging.disable(logging.INFO)
    {"worker": run_worker, "client": run_client}[sys.argv[1]](sys.argv[2])

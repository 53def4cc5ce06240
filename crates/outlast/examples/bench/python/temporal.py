"""The sequence on Temporal's SDK. Usage: temporal.py worker|client ADDRESS"""

import asyncio
import sys
import uuid
from datetime import timedelta

import load
from temporalio import activity, workflow
from temporalio.client import Client
from temporalio.worker import Worker

QUEUE = "bench"
TIMEOUT = timedelta(seconds=load.TIMEOUT_SECONDS)


@activity.defn
async def greet(name: str) -> str:
    return f"Hello {name}!"


# The sandbox costs CPU time, and the Durable Task SDK has none.
@workflow.defn(sandboxed=False)
class Sequence:
    @workflow.run
    async def run(self, first: int) -> str:
        greetings = ""
        for number in range(first, first + load.STEPS):
            greetings += await workflow.execute_activity(greet, str(number), start_to_close_timeout=TIMEOUT)
        return greetings


async def run_worker(address: str) -> None:
    async with Worker(await Client.connect(address), task_queue=QUEUE, workflows=[Sequence], activities=[greet]):
        await asyncio.to_thread(sys.stdin.read)


async def run_client(address: str) -> None:
    client = await Client.connect(address)

    async def run(first: int) -> str:
        return await client.execute_workflow(Sequence.run, first, id=uuid.uuid4().hex, task_queue=QUEUE)

    await load.serve(run)


if __name__ == "__main__":
    asyncio.run({"worker": run_worker, "client": run_client}[sys.argv[1]](sys.argv[2]))

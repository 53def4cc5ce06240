"""The worker of running_work.rs: running_work.py HOST:PORT HUB_URL. Each line of input lets one `step` finish."""

import importlib
import logging
import os
import sys
import threading
from pathlib import Path

from durabletask import task
from durabletask.worker import ConcurrencyOptions, TaskHubGrpcWorker

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).parents[5] / "samples/heartbeat"))
sample = importlib.import_module("heartbeat")
ADDRESS, HUB_URL = sys.argv[1:]
permits = threading.Semaphore(0)


def step(_, tenant):
    os.write(1, f"started {tenant}\n".encode())
    permits.acquire()


def hang(ctx, _):
    sample.heartbeat(HUB_URL, ctx, "alive")
    threading.Event().wait()


def job(ctx, call):
    yield ctx.call_activity(call[0], input=call[1])


def flood(ctx, count):
    yield task.when_all([ctx.call_sub_orchestrator(job, input=["step", "flood"]) for _ in range(count)])


def repack(ctx, boxes):
    packing = ctx.call_activity("pack", input=boxes)
    if (yield task.when_any([packing, ctx.wait_for_external_event("again")])) is packing:
        return packing.get_result()
    ctx.continue_as_new(2)


logging.disable(logging.CRITICAL)
slots = ConcurrencyOptions(maximum_concurrent_activity_work_items=4, maximum_thread_pool_workers=8)
worker = TaskHubGrpcWorker(host_address=ADDRESS, metadata=[("taskhub", "shop")], concurrency_options=slots)
sample.register(worker, HUB_URL)
for orchestration in job, flood, repack:
    worker.add_orchestrator(orchestration)
worker.add_activity(step)
worker.add_activity(hang)
worker.start()
for _ in sys.stdin:
    permits.release()
os._exit(0)

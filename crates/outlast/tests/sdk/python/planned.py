"""A shop for planned.rs: `planned.py drive DIRECTORY ADDRESS...` runs the steps that it reads from stdin."""

import logging
import os
import subprocess
import sys
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from durabletask.client import TaskHubGrpcClient
from durabletask.entities import EntityInstanceId
from durabletask.worker import ConcurrencyOptions, TaskHubGrpcWorker
from pods import DEADLINE, until

ROLE, DIRECTORY, *ADDRESSES = sys.argv[1:]
RUNS, GATE = Path(DIRECTORY, "runs"), Path(DIRECTORY, "gate")
blocked = threading.Event()


def record(step, order):
    with RUNS.open("a") as runs:
        runs.write(f"{step} {order}\n")
    while order.startswith("large") and not GATE.exists():
        blocked.wait(0.2)


def charge(_, order):
    record("charge", order)


def ship(_, order):
    record("ship", order)


def ledger(ctx, order):
    record("book", order)
    ctx.set_state(ctx.get_state(int, 0) + 1)


def small(ctx, _):
    yield ctx.call_activity(charge, input=ctx.instance_id)
    yield ctx.call_activity(ship, input=ctx.instance_id)


def large(ctx, _):
    yield ctx.call_activity(ship if ROLE == "bad" else charge, input=ctx.instance_id)
    ctx.set_custom_status("charged")
    yield ctx.wait_for_external_event("approved")
    yield ctx.call_activity(ship, input=ctx.instance_id)


def work():
    """Stops gracefully at the first line on stdin, and at once when stdin closes."""

    def stop():
        worker.stop()
        os._exit(0)

    logging.basicConfig(level=logging.INFO)
    worker = TaskHubGrpcWorker(host_address=ADDRESSES[0], concurrency_options=ConcurrencyOptions(60, 20, 20, 100))
    worker.add_orchestrator(small)
    worker.add_orchestrator(large)
    worker.add_activity(charge)
    worker.add_activity(ship)
    worker.add_entity(ledger)
    worker.start()
    sys.stdin.readline()
    threading.Thread(target=stop).start()
    sys.stdin.read()
    os._exit(1)


def await_line(log, words):
    until(f"{log.name} has {words!r}", lambda: words in log.read_text())


class Shop:
    def __init__(self):
        Path(DIRECTORY).mkdir()
        RUNS.touch()
        self.client = TaskHubGrpcClient(host_address=ADDRESSES[0], log_handler=logging.NullHandler())
        self.workers, self.stopping, self.small, self.large = {}, [], [], []
        self.closing = threading.Event()
        self.load = ThreadPoolExecutor().submit(self.order_steadily)

    def order_steadily(self):
        while len(self.small) < 1000 and not self.closing.wait(0.1):
            self.small.append(self.client.schedule_new_orchestration(small, instance_id=f"small-{len(self.small)}"))
            # At most ten are open, so that a slow machine keeps up.
            if len(self.small) >= 10:
                self.client.wait_for_orchestration_completion(self.small[-10], timeout=3 * DEADLINE)

    def deploy(self, release):
        for address in ADDRESSES:
            log = Path(DIRECTORY, f"worker-{len(self.workers) + len(self.stopping)}.log")
            with log.open("w") as output:
                command = [sys.executable, __file__, release, DIRECTORY, address]
                new = subprocess.Popen(command, stdin=subprocess.PIPE, stderr=output, text=True)
            await_line(log, "Waiting for work items")
            if address in self.workers:
                old, old_log = self.workers[address]
                print("stop", file=old.stdin, flush=True)
                await_line(old_log, "No longer listening")
                self.stopping.append(old)
            self.workers[address] = new, log

    def block(self):
        """Starts activities and entity operations that run until `unblock`."""
        for _ in range(8):
            order = self.client.schedule_new_orchestration(large, instance_id=f"large-{len(self.large)}")
            self.client.signal_entity(EntityInstanceId("ledger", order), "book", order)
            self.large.append(order)
        expected = {f"{step} {order}" for step in ("charge", "book") for order in self.large}
        until("all are running", lambda: expected <= set(RUNS.read_text().splitlines()))

    def unblock(self):
        GATE.touch()
        state = self.client.get_orchestration_state
        until("all are charged", lambda: all(state(order).serialized_custom_status for order in self.large))

    def approve(self):
        for order in self.large:
            self.client.raise_orchestration_event(order, "approved")

    def verify(self):
        self.closing.set()
        self.load.result()
        orders = self.small + self.large
        for order in orders:
            state = self.client.wait_for_orchestration_completion(order, timeout=DEADLINE)
            assert state.runtime_status.name == "COMPLETED", state
        ledgers = [EntityInstanceId("ledger", order) for order in self.large]
        until("all are booked", lambda: all(self.client.get_entity(it) for it in ledgers))
        assert [old.wait(DEADLINE) for old in self.stopping] == [0] * 6
        expected = Counter(f"{step} {order}" for step in ("charge", "ship") for order in orders)
        expected.update(f"book {order}" for order in self.large)
        runs = Counter(RUNS.read_text().splitlines())
        assert runs == expected, f"repeated: {runs - expected}; missing: {expected - runs}"


def drive():
    shop = Shop()
    try:
        for line in sys.stdin:
            step, *arguments = line.split()
            getattr(shop, step)(*arguments)
            # One write, so that no log line can split it.
            os.write(1, f"done {line}".encode())
    finally:
        shop.closing.set()


if __name__ == "__main__":
    (drive if ROLE == "drive" else work)()

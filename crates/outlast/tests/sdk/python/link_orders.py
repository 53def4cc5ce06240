"""The orders of `backup_orders.py` on a task hub that moves between clusters.

Usage: link_orders.py work|place ADDRESS...

`work` connects a worker to every address. `place` tries each request on one address after the other, and obeys its
stdin: `run` places and awaits orders until `stop`, and `add` places one order. Both end when stdin closes.
"""

import itertools
import logging
import queue
import sys
import threading
from collections.abc import Callable
from contextlib import ExitStack

import grpc
from backup_orders import counter, order, print_label, ship, totals
from durabletask import client, worker

# A standby must recognise another spelling of the name, as the owner does.
METADATA = [("taskhub", "Orders")]
Client = client.TaskHubGrpcClient


def work(addresses: list[str]) -> None:
    with ExitStack() as stack:
        for address in addresses:
            running = stack.enter_context(worker.TaskHubGrpcWorker(host_address=address, metadata=METADATA))
            for orchestrator in (order, ship, totals):
                running.add_orchestrator(orchestrator)
            running.add_activity(print_label)
            running.add_entity(counter)
            running.start()
        sys.stdin.read()


def on_owner(clients: list[Client], call: Callable[[Client], object]) -> None:
    for hub in itertools.cycle(clients):
        try:
            call(hub)
            return
        except grpc.RpcError as error:
            if error.code() == grpc.StatusCode.ALREADY_EXISTS:
                return
            if error.code() != grpc.StatusCode.UNAVAILABLE:
                raise


def add(clients: list[Client], number: int, wait: bool) -> None:
    name = f"order-{number}"
    on_owner(clients, lambda hub: hub.schedule_new_orchestration(order, input=number, instance_id=name))
    print("acknowledged", number)
    # Every third order stays open.
    if wait and number % 3:
        on_owner(clients, lambda hub: hub.wait_for_orchestration_completion(name, timeout=100))


def place(addresses: list[str]) -> None:
    clients = [Client(host_address=address, metadata=METADATA) for address in addresses]
    commands: queue.Queue[str] = queue.Queue()
    numbers = itertools.count()

    def read() -> None:
        for line in itertools.chain(sys.stdin, ["quit"]):
            commands.put(line.strip())

    threading.Thread(target=read, daemon=True).start()
    for command in iter(commands.get, "quit"):
        while command == "run" and commands.empty():
            add(clients, next(numbers), wait=True)
        if command == "add":
            add(clients, next(numbers), wait=False)
        if command == "stop":
            print("stopped")


if __name__ == "__main__":
    logging.disable(logging.WARNING)
    {"work": work, "place": place}[sys.argv[1]](sys.argv[2:])

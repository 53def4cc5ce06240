"""A worker for the instance restore and replay tests, and a purge over gRPC.

Usage: undo.py ADDRESS [INSTANCE]

With an instance id, it purges that instance. Otherwise it works until its stdin closes.
"""

import sys

from durabletask import client, worker


def counter(ctx, amount):
    ctx.set_state(ctx.get_state(int, 0) + amount)


def print_label(_ctx, repeats):
    return "label " * repeats


def order(ctx, _):
    label = yield ctx.call_activity(print_label, input=100_000)
    ctx.set_custom_status("waiting")
    note = yield ctx.wait_for_external_event("paid")
    return [len(label), len(note)]


def main():
    address, *purged = sys.argv[1:]
    options = {"host_address": address, "metadata": [("taskhub", "orders")]}
    if purged:
        client.TaskHubGrpcClient(**options).purge_orchestration(purged[0])
        return
    with worker.TaskHubGrpcWorker(**options) as running:
        running.add_orchestrator(order)
        running.add_activity(print_label)
        running.add_entity(counter)
        running.start()
        sys.stdin.read()


if __name__ == "__main__":
    main()

"""Orders for the backup tests: sub-orchestrations, locked entities, timers and large values.

Usage: backup_orders.py place|finish ADDRESS HUB

`place` keeps placing orders until its stdin closes. Every third order waits for an event, so each
backup contains open ones. `finish` completes all orders of the hub and prints a verdict.
"""

import json
import logging
import sys
import threading
from datetime import timedelta

from durabletask import client, entities, task, worker

ORDERS_MAX = 2000
STOCK = entities.EntityInstanceId("counter", "stock")
SOLD = entities.EntityInstanceId("counter", "sold")


def label_of(number):
    return f"label {number:05} " * (20_000 if number % 4 == 0 else 1)


def counter(ctx, amount):
    value = ctx.get_state(int, 0) + amount
    ctx.set_state(value)
    return value


def print_label(_ctx, number):
    return label_of(number)


def ship(ctx, number):
    yield ctx.create_timer(timedelta(milliseconds=50))
    return (yield ctx.call_activity(print_label, input=number))


def order(ctx, number):
    label = yield ctx.call_sub_orchestrator(ship, input=number, instance_id=f"ship-{number}")
    with (yield ctx.lock_entities([STOCK, SOLD])):
        stock = yield ctx.call_entity(STOCK, "add", -1)
        sold = yield ctx.call_entity(SOLD, "add", 1)
    if number % 3 == 0:
        yield ctx.wait_for_external_event("paid")
    return {"intact": label == label_of(number) and stock + sold == 0, "sold": sold}


def totals(ctx, _):
    return (yield task.when_all([ctx.call_entity(entity, "add", 0) for entity in (STOCK, SOLD)]))


def output_of(hub, instance):
    state = hub.wait_for_orchestration_completion(instance, timeout=200)
    state.raise_if_failed()
    return json.loads(state.serialized_output)


def place(hub):
    closed = threading.Thread(target=sys.stdin.read, daemon=True)
    closed.start()
    for number in range(ORDERS_MAX):
        # The pace falls, or a slow test would get more orders and become slower still.
        closed.join(number * 0.01)
        if not closed.is_alive():
            return
        hub.schedule_new_orchestration(order, input=number, instance_id=f"order-{number}")
        print("acknowledged", number)
        if number % 3 == 2:
            output_of(hub, f"order-{number - 1}")


def finish(hub):
    ids = {state.instance_id for state in hub.get_all_orchestration_states()}
    numbers = sorted(int(name.removeprefix("order-")) for name in ids if name.startswith("order-"))
    for number in numbers:
        if number % 3 == 0:
            hub.raise_orchestration_event(f"order-{number}", "paid")
    outputs = [output_of(hub, f"order-{number}") for number in numbers]
    verdict = {
        "orders": numbers,
        "intact": all(output["intact"] for output in outputs),
        "sold": sorted(output["sold"] for output in outputs),
        "totals": output_of(hub, hub.schedule_new_orchestration(totals)),
    }
    print(json.dumps(verdict))


def main():
    role, address, name = sys.argv[1:]
    logging.disable(logging.WARNING)
    options = {"host_address": address, "metadata": [("taskhub", name)]}
    with worker.TaskHubGrpcWorker(**options) as running:
        for orchestrator in (order, ship, totals):
            running.add_orchestrator(orchestrator)
        running.add_activity(print_label)
        running.add_entity(counter)
        running.start()
        {"place": place, "finish": finish}[role](client.TaskHubGrpcClient(**options))


if __name__ == "__main__":
    main()

"""Orders whose sub-orchestration charges a card, for the tests of after-backup activities.

Usage: charged_orders.py work|place|finish ADDRESS HUB

Every role runs a worker, which prints each charge. `work` and `place` run until stdin closes, and
`place` keeps placing orders meanwhile. `finish` completes the hub's orders and prints their numbers.
"""

import json
import logging
import sys
import threading
from datetime import timedelta

from durabletask import client, task, worker

ORDERS_MAX = 2000
OPEN_MAX = 8
RETRY = task.RetryPolicy(first_retry_interval=timedelta(milliseconds=10), max_number_of_attempts=3)
declined = set()


def say(line):
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


def reserve(_ctx, number):
    say(f"reserved {number}")


def charge(_ctx, number):
    if number % 5 == 4 and number not in declined:
        declined.add(number)
        raise ConnectionError("the provider is busy")
    say(f"charged {number}")


def pay(ctx, number):
    yield ctx.call_activity(charge, input=number, retry_policy=RETRY)


def order(ctx, number):
    yield ctx.call_activity(reserve, input=number)
    yield ctx.call_sub_orchestrator(pay, input=number, instance_id=f"pay-{number}")


def work(_hub):
    sys.stdin.read()


def place(hub):
    closed = threading.Thread(target=sys.stdin.read, daemon=True)
    closed.start()
    for number in range(ORDERS_MAX):
        if not closed.is_alive():
            return
        hub.schedule_new_orchestration(order, input=number, instance_id=f"order-{number}")
        if number >= OPEN_MAX:
            hub.wait_for_orchestration_completion(f"order-{number - OPEN_MAX}", timeout=100)


def finish(hub):
    ids = {state.instance_id for state in hub.get_all_orchestration_states()}
    numbers = sorted(int(name.removeprefix("order-")) for name in ids if name.startswith("order-"))
    for number in numbers:
        hub.wait_for_orchestration_completion(f"order-{number}", timeout=100).raise_if_failed()
    say(json.dumps(numbers))


def main():
    role, address, name = sys.argv[1:]
    logging.disable(logging.WARNING)
    options = {"host_address": address, "metadata": [("taskhub", name)]}
    with worker.TaskHubGrpcWorker(**options) as running:
        for orchestrator in (order, pay):
            running.add_orchestrator(orchestrator)
        for activity in (reserve, charge):
            running.add_activity(activity)
        running.start()
        {"work": work, "place": place, "finish": finish}[role](client.TaskHubGrpcClient(**options))


if __name__ == "__main__":
    main()

"""Workloads whose cost in bytes a test counts. Every value is checked where it arrives.

costs.py HOST:PORT json|random BYTES COUNT   so many sequences of five results of that size
costs.py HOST:PORT entity BYTES COUNT        so many increments of an entity with a random state of that size
costs.py HOST:PORT forged 0 0                values that look like packed ones
"""

import json
import random
import sys

from durabletask.client import TaskHubGrpcClient
from durabletask.entities import EntityInstanceId
from durabletask.worker import TaskHubGrpcWorker

STEPS = 5


def value(kind, size, seed):
    dice = random.Random(seed)
    if kind == "random":
        return dice.randbytes(size // 2).hex()
    line = "{{article: {}, quantity: {}, warehouse: 'north', state: 'packed', currency: 'EUR'}}"
    return "".join(line.format(dice.randrange(9999), dice.randrange(9)) for _ in range(size // 70))[:size]


def step(_, spec):
    return value(*spec)


def sequence(ctx, spec):
    for number in range(STEPS):
        wanted = [*spec, f"{ctx.instance_id}/{number}"]
        assert (yield ctx.call_activity(step, input=wanted)) == value(*wanted)
    return "same"


def counter(ctx, size):
    state = ctx.get_state(dict, None) or {"count": 0, "filler": value("random", size, "state")}
    state["count"] += 1
    ctx.set_state(state)
    return state["count"]


def increments(ctx, spec):
    for number in range(spec[1]):
        assert (yield ctx.call_entity(EntityInstanceId("counter", "one"), "add", spec[0])) == number + 1
    return "same"


def listens(ctx, _):
    """Returns its events, so that they are in its history for several turns."""
    received = []
    for _ in range(3):
        received.append((yield ctx.wait_for_external_event("next")))
        yield ctx.call_activity(step, input=["json", 9, 1])
    return received


class Raw:
    """Keeps the marker character as it is, which the default escaping would hide."""

    dumps = staticmethod(json.dumps)

    def __enter__(self):
        json.dumps = lambda *values, **options: Raw.dumps(*values, **{**options, "ensure_ascii": False})

    def __exit__(self, *_):
        json.dumps = Raw.dumps


def forged(client):
    values = [value("json", 5000, 1), "\U0010ffff" + "0" * 64 + "00000011abcdefgh", value("json", 300_000, 2)]
    with Raw():
        instance = client.schedule_new_orchestration(listens)
        for data in values:
            client.raise_orchestration_event(instance, "next", data=data)
        ended = client.wait_for_orchestration_completion(instance, timeout=120)
    assert json.loads(ended.serialized_output) == values


def main(address, kind, size, count):
    client = TaskHubGrpcClient(host_address=address)
    with TaskHubGrpcWorker(host_address=address) as worker:
        for orchestrator in (sequence, increments, listens):
            worker.add_orchestrator(orchestrator)
        worker.add_activity(step)
        worker.add_entity(counter)
        worker.start()
        if kind == "forged":
            forged(client)
            return
        if kind == "entity":
            started = [client.schedule_new_orchestration(increments, input=[size, count])]
        else:
            started = [client.schedule_new_orchestration(sequence, input=[kind, size]) for _ in range(count)]
        for instance in started:
            ended = client.wait_for_orchestration_completion(instance, timeout=120)
            assert ended.serialized_output == '"same"', ended.failure_details


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], int(sys.argv[3]), int(sys.argv[4]))

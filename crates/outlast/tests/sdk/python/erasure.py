"""A worker that copies its inputs into everything that it can store: erasure.py ADDRESS"""

import sys

from durabletask import worker


def echo(_ctx, value):
    return value


def cart(ctx, value):
    ctx.set_state(value)
    return value


def ship(ctx, order):
    depth, value = order
    if depth > 1:
        yield ctx.call_sub_orchestrator(ship, input=[depth - 1, value], instance_id=f"{ctx.instance_id}-ship")
    else:
        yield ctx.wait_for_external_event("packed")
    return (yield ctx.call_activity(echo, input=value))


def order(ctx, value):
    yield ctx.call_sub_orchestrator(ship, input=[2, value], instance_id=f"{ctx.instance_id}-ship")
    ctx.set_custom_status({"waiting": value[:40]})
    return (yield ctx.wait_for_external_event("paid"))[:40]


def invoice(_ctx, value):
    return value


def decline(_ctx, _value):
    raise ValueError("declined")


def declined_order(ctx, value):
    yield ctx.call_sub_orchestrator(invoice, input=value, instance_id=f"{ctx.instance_id}-invoice")
    yield ctx.call_activity(decline)


with worker.TaskHubGrpcWorker(host_address=sys.argv[1], metadata=[("taskhub", "orders")]) as it:
    it.add_activity(echo)
    it.add_entity(cart)
    it.add_orchestrator(ship)
    it.add_orchestrator(order)
    it.add_activity(decline)
    it.add_orchestrator(invoice)
    it.add_orchestrator(declined_order)
    it.start()
    sys.stdin.read()

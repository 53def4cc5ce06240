"""The scenarios' functions for the published Python library."""

import collections
from datetime import timedelta

import azure.durable_functions as df

app = df.DFApp()
runs_by_key = collections.Counter()


@app.activity_trigger(input_name="n")
def Increment(n):
    return n + 1


@app.activity_trigger(input_name="text")
def Echo(text):
    return text


@app.activity_trigger(input_name="job")
def RunJob(job):
    runs_by_key[job["Key"]] += 1
    run = runs_by_key[job["Key"]]
    if run <= job["Failures"]:
        raise ValueError(f"run {run} failed")
    return run


@app.entity_trigger(context_name="context")
def Counter(context):
    if context.operation_name == "add":
        total = context.get_state(lambda: 0) + context.get_input()
        context.set_state(total)
        context.set_result(total)
    elif context.operation_name == "delete":
        context.destruct_on_exit()
    else:
        raise ValueError("counter refused")


@app.orchestration_trigger(context_name="context")
def Order(context):
    n = yield context.call_activity("Increment", context.get_input())
    yield context.create_timer(context.current_utc_datetime + timedelta(milliseconds=100))
    context.set_custom_status("waiting")
    n += int((yield context.wait_for_external_event("Approval")))
    context.set_custom_status(None)
    return (yield context.call_entity(df.EntityId("Counter", context.instance_id), "add", n))


@app.orchestration_trigger(context_name="context")
def Sequence(context):
    n = 0
    while n < context.get_input():
        n = yield context.call_activity("Increment", n)
    return n


@app.orchestration_trigger(context_name="context")
def FanOut(context):
    return (yield context.task_all([context.call_activity("Increment", n) for n in range(context.get_input())]))


@app.orchestration_trigger(context_name="context")
def Replay(context):
    same = True
    for _ in range(3):
        text = f"at {context.current_utc_datetime} {context.new_guid()} {'x' * context.get_input()}"
        same &= text == (yield context.call_activity("Echo", text))
    return same


@app.orchestration_trigger(context_name="context")
def Expense(context):
    context.set_custom_status("waiting")
    approval = context.wait_for_external_event("Approval")
    timer = context.create_timer(context.current_utc_datetime + timedelta(days=context.get_input()))
    if (yield context.task_any([approval, timer])) == timer:
        return -1
    timer.cancel()
    return int(approval.result)


@app.orchestration_trigger(context_name="context")
def Retry(context):
    job = context.get_input()
    if job["Runs"] == 1:
        return (yield context.call_activity("RunJob", job))
    return (yield context.call_activity_with_retry("RunJob", df.RetryOptions(10, job["Runs"]), job))


@app.orchestration_trigger(context_name="context")
def Parent(context):
    return (yield from describe(context.call_sub_orchestrator("Retry", context.get_input())))


@app.orchestration_trigger(context_name="context")
def Forward(context):
    total = yield context.call_entity(df.EntityId("Counter", context.instance_id), "add", 10)
    return total + (yield context.call_sub_orchestrator("Retry", context.get_input()))


@app.orchestration_trigger(context_name="context")
def Loop(context):
    job = context.get_input()
    context.signal_entity(df.EntityId("Counter", job["Key"]), "add", 1)
    runs = (yield context.call_activity("RunJob", job)) if job["Runs"] % 3 == 1 else 0
    if job["Runs"] > 1:
        context.continue_as_new({**job, "Runs": job["Runs"] - 1})
    return runs


@app.orchestration_trigger(context_name="context")
def Call(context):
    operation = context.get_input()
    counter = df.EntityId("Counter", operation["Key"])
    return (yield from describe(context.call_entity(counter, operation["Name"], operation["Amount"])))


@app.orchestration_trigger(context_name="context")
def Fetch(context):
    return (yield context.call_http("GET", context.get_input()))["statusCode"]


def describe(task):
    try:
        return f"returned {(yield task)}"
    except Exception as error:
        return f"caught {error}"

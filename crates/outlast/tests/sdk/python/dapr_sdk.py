"""Runs the published Dapr SDK against a server: dapr_sdk.py HOST:PORT"""

import json
import logging
import sys
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from datetime import timedelta
from typing import Any

import dapr.ext.workflow as wf
from checks import TIMEOUT, refusal, until

Steps = Generator[Any, Any, Any]
Context = wf.DaprWorkflowContext
MOMENT = timedelta(milliseconds=10)

logging.disable(logging.INFO)
HOST, PORT = sys.argv[1].split(":")
client = wf.DaprWorkflowClient(HOST, PORT)
execution_ids: list[str] = []
unpatched_runs: list[str] = []


@contextmanager
def worker(*versions: str, has_patch: bool) -> Iterator[None]:
    """One release of an app. The SDK registers a function object only once, so each release defines its own."""
    runtime = wf.WorkflowRuntime(HOST, PORT)

    @runtime.activity
    def double(ctx: wf.WorkflowActivityContext, number: int) -> int:
        execution_ids.append(ctx.get_inner_context().task_execution_id)
        assert len(execution_ids) > 1, "the first attempt fails"
        return 2 * number

    @runtime.workflow
    def countdown(ctx: Context, left: int) -> Steps:
        yield ctx.create_timer(MOMENT)
        return ctx.continue_as_new(left - 1) if left else "zero"

    @runtime.workflow
    def order(ctx: Context) -> Steps:
        retry = wf.RetryPolicy(first_retry_interval=MOMENT, max_number_of_attempts=2)
        first = yield ctx.call_activity("double", input=21, retry_policy=retry)
        calls = [ctx.call_activity("double", input=first), ctx.call_child_workflow("countdown", input=2)]
        return (yield wf.when_all(calls))

    @runtime.workflow
    def patched(ctx: Context) -> Steps:
        early = has_patch and ctx.is_patched("early")
        yield ctx.wait_for_external_event("go")
        late = has_patch and ctx.is_patched("late")
        if not has_patch:
            unpatched_runs.append(ctx.instance_id)
        yield ctx.create_timer(MOMENT)
        return [early, late]

    @runtime.workflow
    def unsupported(ctx: Context, feature: str) -> Steps:
        option = {"app_id": "billing"} if feature == "cross-app" else {"propagation": wf.PropagationScope.LINEAGE}
        yield wf.when_all([ctx.call_activity("double", input=1), ctx.call_activity("double", input=1, **option)])

    def register(version: str) -> None:
        @runtime.versioned_workflow(name="versioned", version_name=version, is_latest=version == versions[-1])
        def versioned(ctx: Context) -> Steps:
            yield ctx.wait_for_external_event("go")
            return version

    for version in versions:
        register(version)
    runtime.start()
    try:
        yield
    finally:
        runtime.shutdown()


def started(name: str, value: object = None) -> str:
    instance = client.schedule_new_workflow(name, input=value)
    client.wait_for_workflow_start(instance, timeout_in_seconds=TIMEOUT)
    return instance


def ended(instance: str) -> wf.WorkflowState:
    return client.wait_for_workflow_completion(instance, timeout_in_seconds=TIMEOUT)


def output(instance: str) -> object:
    client.raise_workflow_event(instance, "go")
    state = ended(instance)
    assert state.serialized_output, state.failure_details.message
    return json.loads(state.serialized_output)


def steps_and_management() -> None:
    order = started("order")
    assert output(order) == [84, "zero"]
    attempt, retry, other = execution_ids
    assert attempt == retry != other and len(attempt) == 36, execution_ids
    assert [event.name for event in client.get_workflow_history(order)].count("double") == 3

    waiting = started("patched")
    assert {order, waiting} < set(client.iter_workflow_instance_ids(page_size=1))
    client.pause_workflow(waiting)
    assert client.get_workflow_state(waiting).runtime_status == wf.WorkflowStatus.SUSPENDED
    client.resume_workflow(waiting)
    for call in client.terminate_workflow, client.purge_workflow, client.schedule_new_workflow:
        assert "UNIMPLEMENTED OL-2111 cross-app" in refusal(lambda call=call: call(waiting, app_id="billing"))
    assert "OL-2111" in refusal(lambda: client.rerun_workflow_from_event(order, 1))
    client.terminate_workflow(waiting, output="stopped")
    assert output(waiting) == "stopped"
    client.purge_workflow(order)
    assert client.get_workflow_state(order) is None

    for feature in "cross-app", "history propagation":
        assert feature in ended(started("unsupported", feature)).failure_details.message
    assert len(execution_ids) == 3, "no action of a refused turn runs"


with worker("v1", has_patch=False):
    steps_and_management()
    before_patch, on_v1 = started("patched"), started("versioned")

with worker("v2", has_patch=True):
    assert output(before_patch) == [False, True]
    assert output(started("patched")) == [True, True]
    client.raise_workflow_event(on_v1, "go")
    assert output(started("versioned")) == "v2"
    with_patch = started("patched")

with worker("v2", has_patch=False):
    client.raise_workflow_event(with_patch, "go")
    until(lambda: unpatched_runs.count(with_patch) >= 2)

with worker("v1", "v2", has_patch=True):
    assert output(on_v1) == "v1", "it waited for a worker with its version"
    assert output(with_patch) == [True, True], "it was held until the patch returned"

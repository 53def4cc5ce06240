"""Destructive actions do what their preview said, or ask again.

Usage: previews.py GRPC HTTP BINARY
"""

import json
import os
import pty
import re
import subprocess
import sys
import threading
from collections import Counter
from datetime import UTC, datetime
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request, urlopen

import grpc
from checks import TIMEOUT
from durabletask import client, task, worker
from entities import eventually
from scenarios import refused

GRPC, HTTP, BINARY = sys.argv[1:]
ADMIN, FUNCTIONS = "api/v1/hubs/default", "runtime/webhooks/durabletask"
NOT_CONFIRMED = 5
hub = client.TaskHubGrpcClient(host_address=GRPC)
runs, broken, released = Counter(), set(), threading.Event()


def command(line):
    return [BINARY, *line.split(), "--server", HTTP, "-o", "json"]


def run(line, code=0, **variables):
    options = {"stdin": subprocess.DEVNULL, "capture_output": True, "text": True, "timeout": TIMEOUT}
    done = subprocess.run(command(line), env=os.environ | variables, **options)
    assert done.returncode == code, done
    return done.stderr + done.stdout if code else json.loads(done.stdout)


def confirm_after(line, meanwhile, code=0):
    """Runs a command at a terminal, and answers its question once `meanwhile` has returned."""
    keyboard, terminal = pty.openpty()
    with subprocess.Popen(command(line), stdin=terminal, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as asking:
        shown = b""
        while not shown.endswith(b"[y/N] "):
            more = asking.stderr.read1()
            assert more, shown
            shown += more
        try:
            meanwhile()
        finally:
            os.write(keyboard, b"y\n")
        output, errors = asking.communicate(timeout=TIMEOUT)
        assert asking.returncode == code, errors
        return (errors + output).decode() if code else json.loads(output)


def call(method, path, body=None):
    data, headers = json.dumps(body).encode() if body else None, {"Content-Type": "application/json"}
    try:
        return json.load(urlopen(Request(f"{HTTP}/{path}", data, headers, method=method), timeout=TIMEOUT))
    except HTTPError as error:
        return json.load(error)


def submit(page, form, **headers):
    headers |= {"Origin": HTTP, "Sec-Fetch-Site": "same-origin"}
    try:
        return urlopen(Request(f"{HTTP}/ui/{page}", form, headers), timeout=TIMEOUT).read()
    except HTTPError as error:
        return error.read()


def hidden_fields(page, action):
    """The body that a form of the explorer submits."""
    text = page if isinstance(page, bytes) else urlopen(f"{HTTP}/ui/{page}", timeout=TIMEOUT).read()
    form = text.decode().partition(f'method="post" action="./{action}"')[2].partition("</form>")[0]
    fields = re.findall(r'<input (?:type="hidden" )?name="(\w+)" value="([^"]*)"', form)
    return "&".join(f"{name}={quote(value)}" for name, value in fields).encode()


def ended(id):
    return hub.wait_for_orchestration_completion(id, timeout=TIMEOUT).runtime_status.name


def start(orchestration, id):
    hub.schedule_new_orchestration(orchestration, instance_id=id)


def fail(orchestration, id):
    broken.add(id)
    start(orchestration, id)
    assert ended(id) == "FAILED"
    broken.clear()


def step(_, name):
    runs[name] += 1
    if name in broken:
        raise ValueError(f"{name} is declined")


def slow(_, name):
    runs[name] += 1
    assert released.wait(TIMEOUT)


def waiter(ctx, _):
    ctx.set_custom_status((yield ctx.wait_for_external_event("status")))
    yield ctx.wait_for_external_event("end")


def payment(ctx, name):
    yield ctx.call_activity(step, input=f"charge {name}")
    yield ctx.call_activity(step, input=name)


def checkout(ctx, name):
    yield ctx.call_sub_orchestrator(payment, input=name, instance_id=f"{name}-payment")


def order(ctx, _):
    yield ctx.call_sub_orchestrator(checkout, input=ctx.instance_id, instance_id=f"{ctx.instance_id}-checkout")


def shipment(ctx, _):
    packing = ctx.call_activity(slow, input="packing")
    yield ctx.wait_for_external_event("go")
    yield ctx.call_activity(step, input=ctx.instance_id)
    yield packing


def catcher(ctx, _):
    try:
        yield ctx.call_activity(step, input=ctx.instance_id)
    except task.TaskFailedError:
        if broken:
            return {}["a bug in the handler"]


def pages(ctx, page):
    yield ctx.call_activity(step, input=f"page {page}")
    if not page:
        ctx.continue_as_new(1)


def eternal(ctx, again):
    yield ctx.call_sub_orchestrator(payment, input="rent", instance_id=f"rent-{again}")
    if not again:
        ctx.continue_as_new(1)
        return
    ctx.set_custom_status("paid")
    yield ctx.wait_for_external_event("end")


def instalments(ctx, _):
    for number in range(4):
        yield ctx.call_activity(step, input=f"instalment {number}")
        yield ctx.wait_for_external_event("next")


def advance(id, status):
    hub.raise_orchestration_event(id, "status", data=status)
    eventually(id, lambda: hub.get_orchestration_state(id).serialized_custom_status, json.dumps(status))


def finish(id):
    hub.raise_orchestration_event(id, "end")
    assert ended(id) == "COMPLETED"


def a_bulk_action_spares_what_began_to_match_after_its_preview():
    for id in ("w1", "w2", "w3", "w4"):
        start(waiter, id)
    advance("w1", "late")
    totals = confirm_after("instance suspend --custom-status late", lambda: advance("w2", "late"))
    assert (totals["changed"], run("instance show w2")["status"]) == (1, "running"), totals
    run("instance resume w1")
    finish("w1")
    totals = confirm_after("instance purge --name waiter", lambda: finish("w2"))
    assert (totals["changed"], ended("w2")) == (1, "COMPLETED"), totals

    # Without the list of the preview, the API leaves out whatever has changed since.
    actions = f"{ADMIN}/instance-actions?name=waiter"
    cutoff = call("POST", actions, {"action": "purge", "dry_run": True})["created_before"]
    advance("w3", "late")
    finish("w3")
    totals = call("POST", f"{actions}&created_before={quote(cutoff)}", {"action": "purge"})
    assert (totals["changed"], [(it["id"], it["code"]) for it in totals["failures"]]) == (1, [("w3", "OL-2242")])

    body = hidden_fields("bulk?hub=default&verb=purge&name=waiter", "bulk")
    advance("w4", "late")
    finish("w4")
    assert b"1 instance changed" in submit("bulk", body)
    assert [it["id"] for it in run("instance list --name waiter")["instances"]] == ["w4"]


def a_time_without_a_zone_is_refused_outside_utc():
    purge = "instance purge --name nothing --yes --created-before 2020-01-05T09:00"
    for zone in ("JST-9", "Asia/Tokyo"):
        assert "has no time zone" in run(purge, code=2, TZ=zone)
    assert "has no time zone" in run("hub restore default --replace --at 2020-01-05", code=2, TZ="JST-9")
    run(purge, TZ="UTC")
    run(f"{purge}Z", TZ="JST-9")
    run("instance list --created-before 2020-01-05", TZ="JST-9")
    form = b"verb=hub+restore&hub=default&id=default&replace=on&at=2020-01-05+09:00"
    assert b"has no time zone" in submit("action", form, Cookie="outlast-zone=Asia/Tokyo")


def a_purge_by_filter_leaves_children_to_their_root():
    fail(order, "kept")
    since = datetime.fromisoformat(run("instance show kept-checkout")["created_at"]).astimezone(UTC)
    assert run("instance purge --name payment --yes")["matched"] == 0
    assert run("instance purge --prefix kept- --yes")["matched"] == 0
    assert hub.purge_orchestrations_by(created_time_from=since).deleted_instance_count == 0
    assert call("DELETE", f"{FUNCTIONS}/instances?createdTimeFrom=2020-01-01&instanceIdPrefix=kept-")["status"] == 404
    run("instance rewind kept")
    assert (ended("kept"), runs["charge kept"]) == ("COMPLETED", 1)
    assert run("instance purge --prefix kept --yes")["changed"] == 3

    start(eternal, "eternal")
    eventually("the rent", lambda: hub.get_orchestration_state("eternal").serialized_custom_status, '"paid"')
    assert run("instance purge --prefix rent --yes")["changed"] == 1
    assert ended("rent-1") == "COMPLETED"


def a_rewind_asks_before_a_child_starts_over():
    fail(order, "lost")
    run("instance purge lost-payment --yes")
    assert "lost-payment" in run("instance rewind lost --dry-run")["plan"]["warnings"][0]
    assert [it["effect"] for it in run("instance rewind lost-checkout --dry-run")["plan"]["steps"]] == ["runs again"]
    assert "OL-2240" in run("instance rewind lost", code=NOT_CONFIRMED)
    assert "OL-2240" in run("instance rewind --prefix lost --yes", code=1)
    assert call("POST", f"{FUNCTIONS}/instances/lost/rewind")["code"] == "OL-2240"
    run("instance rewind lost --allow-repeats")
    assert (ended("lost"), runs["charge lost"]) == ("COMPLETED", 2)


def a_rewind_asks_if_the_code_may_have_caught_the_failure():
    for id in ("caught", "retried"):
        fail(catcher, id)
    refused(grpc.StatusCode.FAILED_PRECONDITION, lambda: hub.rewind_orchestration("caught"))
    end = re.search(r"--to (\d+)", run("instance rewind caught", code=NOT_CONFIRMED))[1]
    run(f"instance rewind caught --to {end} --yes")
    run("instance rewind --prefix retried --allow-repeats --yes")
    assert [(ended(id), runs[id]) for id in ("caught", "retried")] == [("COMPLETED", 1), ("COMPLETED", 2)]


def a_rewind_keeps_a_result_that_came_after_the_failure():
    broken.add("parcel")
    start(shipment, "parcel")
    eventually("the packing", lambda: runs["packing"], 1)
    hub.raise_orchestration_event("parcel", "go")
    assert ended("parcel") == "FAILED"
    broken.clear()
    released.set()
    eventually("its result", lambda: run("instance history parcel")["events"][-1]["kind"], "TaskCompleted")
    run("instance rewind --name shipment --yes")
    assert (ended("parcel"), runs["packing"], runs["parcel"]) == ("COMPLETED", 1, 2)


def a_restart_needs_the_first_input():
    start(pages, "pages")
    assert ended("pages") == "COMPLETED"
    assert "OL-2241" in run("instance restart pages --yes", code=NOT_CONFIRMED)
    assert "OL-2241" in run("instance restart --name pages --yes", code=1)
    assert call("POST", f"{FUNCTIONS}/instances/pages/restart")["code"] == "OL-2241"
    refused(grpc.StatusCode.FAILED_PRECONDITION, lambda: hub.restart_orchestration("pages"))
    run("instance restart pages --latest-input --yes")
    assert (ended("pages"), runs["page None"], runs["page 1"]) == ("COMPLETED", 1, 2)
    # A rewind also begins a new execution, but keeps the input.
    run("instance restart retried --yes")


def a_reset_asks_again_if_more_steps_would_be_repeated():
    def pay(number):
        hub.raise_orchestration_event("loan", "next")
        eventually("the instalment", lambda: runs[f"instalment {number}"], 1)

    start(instalments, "loan")
    pay(1)
    events = run("instance history loan")["events"]
    first = next(it["number"] for it in events if it["kind"] == "TaskScheduled")
    assert "OL-2243" in confirm_after(f"instance rewind loan --to {first}", lambda: pay(2), code=NOT_CONFIRMED)
    form = hidden_fields(f"action?hub=default&verb=instance+rewind&id=loan&to={first}", "action")
    pay(3)
    page = submit("action", form)
    assert b"OL-2243" in page and runs["instalment 0"] == 1, page
    submit("action", hidden_fields(page, "action"))
    eventually("the reset", lambda: runs["instalment 3"], 2)


def a_confirmation_does_not_reach_a_later_instance_with_the_same_id():
    def again():
        run("instance restart reused --yes")
        assert ended("reused") == "COMPLETED"

    hub.schedule_new_orchestration(payment, input="reused", instance_id="reused")
    assert ended("reused") == "COMPLETED"
    for verb in ("purge", "restart"):
        assert "OL-2243" in confirm_after(f"instance {verb} reused", again, code=NOT_CONFIRMED)
        form = hidden_fields(f"selection?hub=default&verb={verb}&id=reused", "selection")
        again()
        assert b"started again" in submit("selection", form)
    assert runs["reused"] == 5
    confirm_after("instance restart reused", lambda: None)
    assert ended("reused") == "COMPLETED"
    form = hidden_fields("selection?hub=default&verb=purge&id=reused", "selection")
    assert b"1 instance changed" in submit("selection", form)


def main():
    with worker.TaskHubGrpcWorker(host_address=GRPC) as running:
        for it in (waiter, payment, checkout, order, shipment, catcher, pages, eternal, instalments):
            running.add_orchestrator(it)
        for it in (step, slow):
            running.add_activity(it)
        running.start()
        a_bulk_action_spares_what_began_to_match_after_its_preview()
        a_time_without_a_zone_is_refused_outside_utc()
        a_purge_by_filter_leaves_children_to_their_root()
        a_rewind_asks_before_a_child_starts_over()
        a_rewind_asks_if_the_code_may_have_caught_the_failure()
        a_restart_needs_the_first_input()
        a_rewind_keeps_a_result_that_came_after_the_failure()
        a_reset_asks_again_if_more_steps_would_be_repeated()
        a_confirmation_does_not_reach_a_later_instance_with_the_same_id()


if __name__ == "__main__":
    main()

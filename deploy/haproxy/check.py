"""Runs a client and a worker through `linked-clusters.cfg` during two switchovers and a failover, on loopback.

Usage: check.py OUTLAST HAPROXY

Needs the `durabletask` package. Fails unless every acknowledged orchestration completes.
"""

import itertools
import logging
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Generator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import grpc  # type: ignore[import-untyped]
from durabletask import client, task, worker

METADATA = [("taskhub", "orders")]
WAIT_SECONDS = 120


def double(_: task.ActivityContext, number: int) -> int:
    return 2 * number


def order(context: task.OrchestrationContext, number: int) -> Generator[task.Task[Any], Any, Any]:
    doubled: int = yield context.call_activity(double, input=number)
    return doubled


def retry(call: Callable[[], Any]) -> Any:
    """Repeats a call while the hub moves. A start whose answer was lost finds its own instance."""
    deadline = time.monotonic() + WAIT_SECONDS
    while time.monotonic() < deadline:
        try:
            return call()
        except grpc.RpcError as error:
            if error.code() == grpc.StatusCode.ALREADY_EXISTS:
                return None
            if error.code() != grpc.StatusCode.UNAVAILABLE:
                raise
        except subprocess.CalledProcessError:
            pass
    raise TimeoutError("the hub stayed unavailable")


def free_addresses(*names: str) -> dict[str, str]:
    with ExitStack() as stack:
        sockets = {name: stack.enter_context(socket.create_server(("127.0.0.1", 0))) for name in names}
        return {name: f"127.0.0.1:{it.getsockname()[1]}" for name, it in sockets.items()}


def check(outlast: str, haproxy: str, stack: ExitStack) -> None:
    directory = stack.enter_context(tempfile.TemporaryDirectory())
    at = free_addresses("GRPC_LISTEN", "HTTP_LISTEN", "EAST_GRPC", "EAST_HTTP", "WEST_GRPC", "WEST_HTTP")

    def spawn(command: list[str], **variables: str) -> subprocess.Popen[bytes]:
        process = stack.enter_context(subprocess.Popen(command, env=os.environ | variables, stdout=sys.stderr))
        stack.callback(process.kill)
        return process

    def serve(side: str) -> subprocess.Popen[bytes]:
        command = [outlast, "serve", "--data", f"{directory}/{side}"]
        return spawn(command, OUTLAST_LINK__LEASE="0s",
                     OUTLAST_GRPC__LISTEN=at[f"{side}_GRPC"], OUTLAST_HTTP__LISTEN=at[f"{side}_HTTP"])

    def cli(address: str, words: str) -> list[str]:
        return [outlast, "--server", f"http://{at[address]}", *words.split()]

    def run(address: str, words: str) -> None:
        retry(lambda: subprocess.run(cli(address, words), check=True, stdout=sys.stderr))

    east, _west = serve("EAST"), serve("WEST")
    run("EAST_HTTP", "hub create orders")
    run("EAST_HTTP", f"backup enable orders --to file://{directory}/store")
    run("WEST_HTTP", f"link create orders --from file://{directory}/store")
    spawn([haproxy, "-db", "-f", str(Path(__file__).with_name("linked-clusters.cfg"))], **at)
    running = stack.enter_context(worker.TaskHubGrpcWorker(host_address=at["GRPC_LISTEN"], metadata=METADATA))
    running.add_orchestrator(order)
    running.add_activity(double)
    running.start()  # type: ignore[no-untyped-call]
    hub, numbers = client.TaskHubGrpcClient(host_address=at["GRPC_LISTEN"], metadata=METADATA), itertools.count()

    def verify(number: int) -> None:
        state = retry(lambda: hub.wait_for_orchestration_completion(f"order-{number}", timeout=WAIT_SECONDS))
        assert state.serialized_output == str(2 * number), state

    def place() -> float:
        number, began = next(numbers), time.monotonic()
        retry(lambda: hub.schedule_new_orchestration(order, input=number, instance_id=f"order-{number}"))
        verify(number)
        return time.monotonic() - began

    def move(address: str, words: str) -> None:
        command, slowest = spawn(cli(address, words)), 0.0
        while command.poll() is None:
            slowest = max(slowest, place())
        assert command.returncode == 0, words
        print(f"{words}: the slowest order took {max(slowest, place()):.1f} s")
        run("HTTP_LISTEN", "--hub orders instance show order-0")

    place()
    move("WEST_HTTP", "link switchover orders")
    move("EAST_HTTP", "link switchover orders")
    run("WEST_HTTP", "link switchover orders --dry-run")
    run("EAST_HTTP", "backup create orders")
    east.kill()
    east.wait()
    move("WEST_HTTP", "link failover orders --yes")
    placed = next(numbers)
    for number in range(placed):
        verify(number)
    print(f"all {placed} orders completed")


if __name__ == "__main__":
    logging.disable(logging.WARNING)
    with ExitStack() as resources:
        check(sys.argv[1], sys.argv[2], resources)

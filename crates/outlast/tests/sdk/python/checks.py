"""Assertions shared by the dialect scenarios."""

import threading
import time
from collections.abc import Callable

import grpc

TIMEOUT = 200


def refusal(call: Callable[[], object]) -> str:
    """The gRPC status, error code and message of a call that must fail."""
    try:
        call()
    except grpc.RpcError as error:
        return f"{error.code().name} {dict(error.trailing_metadata()).get('outlast-code')} {error.details()}"
    raise AssertionError("the call succeeded")


def until(condition: Callable[[], object]) -> None:
    """Polls until the condition holds."""
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        threading.Event().wait(0.02)

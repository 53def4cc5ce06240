"""A worker and client that export their spans. As a program it runs one order and prints `trace TRACE_ID`."""

import argparse
import os
from collections.abc import Generator
from pathlib import Path
from typing import Any

from durabletask import task
from durabletask.client import TaskHubGrpcClient
from durabletask.worker import TaskHubGrpcWorker
from opentelemetry import trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor

PAYLOAD = "card-4111-1111"


def charge(_: task.ActivityContext, card: str) -> str:
    return card


def ship(_: task.ActivityContext, card: str) -> str:
    return card


def order(ctx: task.OrchestrationContext, card: str) -> Generator[task.Task[Any], Any, Any]:
    yield ctx.call_activity(charge, input=card)
    ctx.set_custom_status("charged")
    yield ctx.wait_for_external_event("approved")
    return (yield ctx.call_activity(ship, input=card))


def export_to(url: str) -> None:
    for name in [name for name in os.environ if name.startswith("OTEL_") or name.lower().endswith("_proxy")]:
        del os.environ[name]
    provider = TracerProvider(resource=Resource({"service.name": "shop"}))
    provider.add_span_processor(SimpleSpanProcessor(OTLPSpanExporter(endpoint=f"{url}/v1/traces")))
    trace.set_tracer_provider(provider)


def connect(address: str, hub: str, token: str | None, ca: str | None) -> tuple[TaskHubGrpcWorker, TaskHubGrpcClient]:
    """Returns a worker that has not started, and a client."""
    if ca:
        os.environ["GRPC_DEFAULT_SSL_ROOTS_FILE_PATH"] = ca
    metadata = [("taskhub", hub), *([("authorization", f"Bearer {token}")] if token else [])]
    worker = TaskHubGrpcWorker(host_address=address, secure_channel=bool(ca), metadata=metadata)
    worker.add_orchestrator(order)
    worker.add_activity(charge)
    worker.add_activity(ship)
    return worker, TaskHubGrpcClient(host_address=address, secure_channel=bool(ca), metadata=metadata)


def start(client: TaskHubGrpcClient) -> tuple[str, str]:
    """Starts an order in a new trace, and returns both ids."""
    with trace.get_tracer("shop").start_as_current_span("checkout") as span:
        return client.schedule_new_orchestration(order, input=PAYLOAD), f"{span.get_span_context().trace_id:032x}"


def finish(client: TaskHubGrpcClient, instance: str) -> None:
    client.raise_orchestration_event(instance, "approved")
    state = client.wait_for_orchestration_completion(instance, timeout=100)
    assert state and state.serialized_output == f'"{PAYLOAD}"', state


def main() -> None:
    parser = argparse.ArgumentParser()
    for flag in ("--grpc", "--hub", "--otlp"):
        parser.add_argument(flag, required=True)
    parser.add_argument("--token-file", type=Path)
    parser.add_argument("--ca")
    args = parser.parse_args()
    export_to(args.otlp)
    worker, client = connect(args.grpc, args.hub, args.token_file and args.token_file.read_text().strip(), args.ca)
    with worker:
        worker.start()  # type: ignore[no-untyped-call]
        instance, trace_id = start(client)
        finish(client, instance)
    print("trace", trace_id)


if __name__ == "__main__":
    main()

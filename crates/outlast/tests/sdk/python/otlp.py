"""An OTLP trace receiver on loopback, over HTTP and gRPC.

As a program it prints `listening URL`, then `span SERVICE TRACE_ID NAME` for each span, until its input ends.
"""

import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import grpc  # type: ignore[import-untyped]
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2 as messages
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2_grpc as service


@dataclass
class Span:
    name: str
    trace: str
    id: str
    parent: str
    error: str
    attributes: dict[str, Any]  # including those of its resource
    headers: dict[str, str]


class Receiver:
    def __init__(self, *, echo: bool = False) -> None:
        self.spans: list[Span] = []
        self.requests = 0
        self.running = threading.Event()  # while cleared, gRPC requests hang and then fail as unavailable
        self.running.set()
        self._echo = echo
        receiver = self

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["content-length"]))
                assert (self.path, self.headers["content-type"]) == ("/v1/traces", "application/x-protobuf")
                receiver.accept(messages.ExportTraceServiceRequest.FromString(body), dict(self.headers))
                self.send_response(200)
                self.end_headers()

            def log_message(self, format: str, *args: Any) -> None:
                pass

        http = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=http.serve_forever, daemon=True).start()
        self.url = f"http://127.0.0.1:{http.server_port}"
        self._grpc = grpc.server(ThreadPoolExecutor(4))
        service.add_TraceServiceServicer_to_server(self, self._grpc)  # type: ignore[no-untyped-call]
        self.grpc_url = f"http://127.0.0.1:{self._grpc.add_insecure_port('127.0.0.1:0')}"
        self._grpc.start()

    def Export(self, request: Any, context: Any) -> Any:
        is_running = self.running.is_set()
        self.requests += 1
        if not is_running:
            self.running.wait()
            context.abort(grpc.StatusCode.UNAVAILABLE, "paused")
        self.accept(request, dict(context.invocation_metadata()))
        return messages.ExportTraceServiceResponse()

    def accept(self, request: Any, headers: dict[str, str]) -> None:
        for group in request.resource_spans:
            for span in (span for scope in group.scope_spans for span in scope.spans):
                pairs = [*group.resource.attributes, *span.attributes]
                attributes = {it.key: it.value.string_value or it.value.int_value for it in pairs}
                trace, own, parent = span.trace_id.hex(), span.span_id.hex(), span.parent_span_id.hex()
                self.spans.append(Span(span.name, trace, own, parent, span.status.message, attributes, headers))
                if self._echo:
                    sys.stdout.write(f"span {attributes['service.name']} {trace} {span.name}\n")


if __name__ == "__main__":
    print("listening", Receiver(echo=True).url, flush=True)
    sys.stdin.read()

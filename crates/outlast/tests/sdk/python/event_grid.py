"""Publishes to a mock Event Grid topic that checks its key, throttles once and rejects one event."""

import json
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

from pods import until
from single_node import Node

FIELDS = {"id", "subject", "eventType", "eventTime", "data", "dataVersion", "metadataVersion"}
IDS = ["first", "a", "b", "c", "bad", "d", "e", "f"]
arrivals: list[float] = []
accepted: set[str] = set()
all_suspended = threading.Event()


class Topic(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        events = json.loads(self.rfile.read(int(self.headers["content-length"])))
        ids = {event["data"]["instanceId"] for event in events}
        # Later events queue up behind the first request, and so form batches.
        all_suspended.wait()
        arrivals.append(time.monotonic())
        if self.headers["aeg-sas-key"] != "key==" or "aeg-event-type" in self.headers:
            self.send_response(401)
        elif len(arrivals) == 1:
            self.send_response(429)
            self.send_header("retry-after", "2")
        elif "bad" in ids or any(event.keys() != FIELDS for event in events):
            self.send_response(400)
        else:
            accepted.update(ids)
            self.send_response(200)
        self.end_headers()

    def log_message(self, format: str, *args: Any) -> None:
        pass


def main() -> None:
    topic, node = HTTPServer(("127.0.0.1", 0), Topic), Node(*sys.argv[1:])
    threading.Thread(target=topic.serve_forever, daemon=True).start()
    settings = f"""
        [events]
        posts_max = 1
        timeout = "2min"
        [events.grid]
        url = "http://127.0.0.1:{topic.server_port}/api/events?api-version=2018-01-01"
        format = "event-grid"
        types = ["Suspended"]
        batch = 10
        headers.aeg-sas-key = "key=="
    """
    with node.running(settings):
        for instance in IDS:
            node.cli("instance start Order --id", instance)
        for instance in IDS:
            node.cli("instance suspend", instance)
        all_suspended.set()
        until("the valid events arrive", lambda: accepted == set(IDS) - {"bad"})
        assert arrivals[1] - arrivals[0] >= 2, "no partition may send before Retry-After has passed"
        listing = "events dead-letters grid -o json"
        letters = until("a dead letter", lambda: json.loads(node.cli(listing).stdout)["letters"])
        assert [letter["event"]["subject"] for letter in letters] == ["bad"]
        events = node.api("hubs/default/events")["events"]
        assert len({event["partitionkey"] for event in events}) == 2
        assert len({event["sequence"] for event in events}) == len(events)
    print("all steps passed")


if __name__ == "__main__":
    main()

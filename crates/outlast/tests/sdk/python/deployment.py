"""The life of a cluster installed from the Helm chart. Usage: deployment.py OUTLAST HELM DIRECTORY ADDRESS..."""

import base64
import itertools
import json
import os
import secrets
import signal
import subprocess
import sys
import tarfile
import threading
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import dashboards
import grpc  # type: ignore[import-untyped]
import traced
import yaml  # type: ignore[import-untyped]
from otlp import Receiver, Span
from pods import DEADLINE, Pod, until

DEPLOY = Path(__file__).resolve().parents[5] / "deploy"
API_KEY = "collector-key-1234"


def across_elections[T](call: Callable[[], T]) -> T:
    """Repeats a client call that has met a change of leader."""

    def attempt() -> list[T]:
        try:
            return [call()]
        except grpc.RpcError as error:
            print(error)
            return []

    return until("a client call", attempt)[0]


class ApiServer(BaseHTTPRequestHandler):
    """Answers a server-side apply as Kubernetes does: with 201 only the first time."""

    applied = ""

    def do_PATCH(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200 if ApiServer.applied == self.path else 201)
        ApiServer.applied = self.path
        self.end_headers()


class Deployment:
    def __init__(self, binary: str, helm: str, scratch: str, *ports: str) -> None:
        self.binary, self.scratch, self.collector = Path(binary).absolute(), Path(scratch), Receiver()
        traced.export_to(self.collector.url)
        self.backup = f"file://{self.scratch}/backup"
        values = {
            "bootstrap": {"existingSecret": "peers"},
            "tls": {"existingSecret": "clients"},
            "backup": {"url": self.backup},
            "tracing": {"endpoint": self.collector.url},
            "extraEnv": [{"name": "OTEL_EXPORTER_OTLP_HEADERS", "value": f"x-api-key={API_KEY}"}],
            "settings": {"storage.segment_bytes": "4MiB", "backup.interval": "1s"},
        }
        self.values = values
        self.render = [helm, "template", "outlast", str(DEPLOY / "helm/outlast"), "--namespace=shop", "--values=-"]
        text = subprocess.check_output(self.render, input=json.dumps(values), text=True)
        manifests = [it for it in yaml.safe_load_all(text) if it] + self.create_secrets()
        self.pods = [Pod(manifests, n, self.binary, self.scratch, list(ports)) for n in range(3)]
        job = next(it for it in manifests if it["kind"] == "Job")["spec"]["template"]["spec"]
        self.job = Pod(manifests, 0, self.binary, self.scratch / "job", list(ports), job)
        api = HTTPServer(("127.0.0.1", 0), ApiServer)
        threading.Thread(target=api.serve_forever, daemon=True).start()
        self.job.use_api_server(f"http://127.0.0.1:{api.server_port}", Path(self.pods[0].ca), "token")
        self.secret = (self.pods[0].mounts["bootstrap"] / "secret").read_text()
        self.cluster = self.token = self.instance = ""

    def create_secrets(self) -> list[dict]:
        issuer = self.scratch / "issuer"
        issuer.mkdir(parents=True)
        for command in ("init --address 127.0.0.1:1", "certificate localhost 127.0.0.1 --out ."):
            subprocess.check_output([self.binary, "cluster", *command.split(), "--data", "data"], cwd=issuer)
        contents = {
            # As Windows tools save them.
            "clients": {
                "ca.crt": (issuer / "ca.pem").read_bytes(),
                "tls.crt": (issuer / "server.pem").read_text().encode("utf-8-sig"),
                "tls.key": (issuer / "server.key").read_text().encode("utf-16"),
            },
            "peers": {"secret": secrets.token_hex(24).encode()},
        }
        return [
            {"kind": "Secret", "metadata": {"name": name}, "data": {k: base64.b64encode(v) for k, v in data.items()}}
            for name, data in contents.items()
        ]

    def unsafe_values_do_not_render(self) -> None:
        for change, remedy in (
            ({"bootstrap": {}}, "set bootstrap.existingSecret"),
            ({"tls": {}}, "set tls.existingSecret"),
            ({"backup": {"url": "s3://bucket"}}, "set backup.encryptionSecret"),
        ):
            values = json.dumps(self.values | change)
            done = subprocess.run(self.render, input=values, text=True, capture_output=True, check=False)
            assert done.returncode and remedy in done.stderr, done.stderr

    def compose_settings_are_valid(self) -> None:
        services = yaml.safe_load((DEPLOY / "docker/compose.yaml").read_text())["services"]
        for service in services.values():
            shown = subprocess.check_output([self.binary, "config", "show", "-o", "json"], env=service["environment"])
            assert ",".join(f"{name}:4003" for name in services) in shown.decode()

    def no_cluster_forms_until_every_peer_has_the_secret(self) -> None:
        first, second, third = self.pods
        for pod in (third, first):
            pod.start()
            pod.wait_for_log("OL-5060")
        assert first.passes("livenessProbe") and not first.passes("readinessProbe")
        self.start_with_wrong_secret(second)
        first.wait_for_log("OL-5061")
        assert not any(pod.identity() for pod in self.pods)
        (second.mounts["bootstrap"] / "secret").write_text(self.secret + "\r\n", encoding="utf-16")
        reason = "OL-5060: every peer is empty, but bootstrap.create is false"
        until("the reason in the status", lambda: reason in first.exec("status").stdout)
        until("the reason in an error", lambda: reason in first.exec("health", "show").stderr)
        self.job.start()
        self.cluster = until("a cluster", first.identity)["cluster"]
        self.job.wait_for_log(self.cluster)
        self.wait_until_whole([1, 2, 3])

    def a_new_hub_is_backed_up(self) -> None:
        pod, names = self.pods[0], (f"shop-{n}" for n in itertools.count())
        create = "hub create orders --partitions 1 --survive zone".split()
        until("a hub", lambda: pod.exec(*create).returncode == 0 or pod.get("hubs")["hubs"])
        roles = "--role worker --role client --for-hub orders".split()
        self.token = until("a token", lambda: pod.exec("credential", "create", next(names), *roles).stdout.strip())
        until("a backup", lambda: [it.get("url") for it in pod.get("backup")["hubs"]] == [self.backup])
        self.wait_until_whole([1, 2, 3])

    def one_trace_spans_the_loss_of_the_founder(self) -> None:
        founder, gateway, _ = self.pods
        worker, client = traced.connect(gateway.addresses[4001], "orders", self.token, gateway.ca)

        def charged_on_founder() -> str | None:
            if founder.exec("partition", "move-leader", "orders", "0", "--to", founder.name).returncode:
                return None
            self.instance, trace_id = across_elections(lambda: traced.start(client))
            dispatch = self.span(trace_id, "outlast.dispatch", "charge")
            until("a charge", lambda: gateway.get(f"hubs/orders/instances/{self.instance}").get("custom_status"))
            # An election may have moved the leadership again.
            return trace_id if dispatch.attributes["service.instance.id"] == founder.name else None

        with worker:
            worker.start()  # type: ignore[no-untyped-call]
            trace_id = until("an order on the founder", charged_on_founder)
            founder.lose_volume()
            across_elections(lambda: traced.finish(client, self.instance))
            root = self.span(trace_id, "orchestration:order").id
        before, after = (self.span(trace_id, "outlast.dispatch", name) for name in ("charge", "ship"))
        assert after.attributes["service.instance.id"] != founder.name
        assert after.attributes["outlast.raft_term"] > before.attributes["outlast.raft_term"]
        assert (before.attributes["cloud.availability_zone"], before.headers["x-api-key"]) == ("zone-0", API_KEY)
        assert self.span(trace_id, "outlast.start").parent == self.span(trace_id, "create_orchestration:order").id
        spans = self.collector.spans
        assert any(it.name == "activity:ship" and it.parent == after.parent for it in spans)
        until("a commit", lambda: any((it.name, it.parent, it.error) == ("outlast.commit", root, "") for it in spans))
        assert traced.PAYLOAD not in repr(spans)

    def dashboards_query_real_metrics(self) -> None:
        def is_matched() -> bool:
            scrape = "".join(pod.fetch(f"http://{pod.addresses[4002]}/metrics") or "" for pod in self.pods[1:])
            scrape += dashboards.documented(DEPLOY.parent / "docs/reference/metrics.md", "link", "service")
            unmatched[:] = dashboards.unmatched(DEPLOY / "grafana", scrape)
            return not unmatched and bool(dashboards.unmatched(DEPLOY / "grafana", scrape.replace("kind=", "k=")))

        unmatched: list[str] = []
        try:
            until("series for all queries", is_matched)
        finally:
            assert not unmatched, unmatched

    def the_wiped_founder_waits_for_its_peers_and_rejoins(self) -> None:
        founder, *others = self.pods
        for pod in self.pods:
            pod.stop()
            pod.env |= {"OUTLAST_TRACING__PROTOCOL": "grpc", "OUTLAST_TRACING__ENDPOINT": self.collector.grpc_url}
        founder.start()
        founder.wait_for_log("OL-5060")
        assert not founder.identity()
        for pod in others:
            pod.start()
        self.wait_until_whole([2, 3, 4])

    def a_wiped_member_needs_the_secret(self) -> None:
        first, second, third = self.pods
        second.lose_volume()
        self.start_with_wrong_secret(second)
        first.wait_for_log("OL-5061")
        assert not second.identity()
        (second.mounts["bootstrap"] / "secret").write_text(self.secret)
        self.wait_until_whole([third.identity()["node"], 4, 5])
        assert second.get(f"hubs/orders/instances/{self.instance}")["output"] == traced.PAYLOAD

    def requests_do_not_wait_for_a_hung_collector(self) -> None:
        pod, collector = self.pods[0], self.collector
        _, client = traced.connect(pod.addresses[4001], "orders", self.token, pod.ca)
        collector.running.clear()
        requests = collector.requests
        first = across_elections(lambda: traced.start(client))[1]
        until("a hanging export", lambda: collector.requests > requests)
        second = across_elections(lambda: traced.start(client))[1]
        collector.running.set()
        pod.wait_for_log("OL-1050")
        for trace_id in (first, second):
            assert self.span(trace_id, "outlast.start").headers["x-api-key"] == API_KEY

    def the_debug_bundle_has_no_secrets_or_payloads(self) -> None:
        pod, path = self.pods[0], self.scratch / "bundle.tar.gz"

        def is_complete() -> bool:
            path.unlink(missing_ok=True)
            return not json.loads(pod.exec("debug", "bundle", "--out", str(path), "-o", "json").stdout)["missing"]

        until("a complete bundle", is_complete)
        assert "already exists" in pod.exec("debug", "bundle", "--out", str(path)).stderr
        with tarfile.open(path) as archive:
            files = {it.name: file.read().decode() for it in archive if (file := archive.extractfile(it))}
        assert "outlast-2" in files["outlast-debug/hubs/orders/partitions.json"]
        assert "outlast_commits_total" in files["outlast-debug/metrics.txt"]
        assert "backup.interval = 1s" in files["outlast-debug/settings.txt"]
        for secret in (self.secret, self.token, API_KEY, traced.PAYLOAD, "PRIVATE KEY"):
            assert secret not in str(files) + pod.log.read_text(), secret

    def only_one_pod_may_stop(self) -> None:
        until("a permission", lambda: "has passed" in self.ask_to_stop(self.pods[2]))
        until("a refusal", lambda: "outlast-2 is about to stop" in self.ask_to_stop(self.pods[1]))

    def only_an_operator_creates_a_second_cluster(self) -> None:
        first = self.pods[0]
        until("the record", lambda: list((self.scratch / "backup/bootstrap").glob("[0-9a-f]" * 64)))
        for pod in self.pods:
            pod.lose_volume()
            pod.env["OUTLAST_BOOTSTRAP__CREATE"] = "true"
        for pod in self.pods:
            pod.start()
        for witness in ("Kubernetes", self.backup):
            self.job.stop(kill=True)
            self.job.start()
            self.job.wait_for_log(f"{witness} records that they had a cluster")
            ApiServer.applied = ""
        until("a permission", lambda: "the node is empty" in self.ask_to_stop(first))
        assert first.exec("cluster", "bootstrap").returncode == 0
        first.wait_for_log("which is EMPTY")
        until("the notices", lambda: all("created EMPTY at 2" in str(it.get("status")) for it in self.pods))

    def ask_to_stop(self, pod: Pod) -> str:
        config = pod.env["OUTLAST_CONFIG"]
        return pod.exec("upgrade", "next", "--node", pod.name, "--timeout=0s", "--bootstrap-config", config).stdout

    def start_with_wrong_secret(self, pod: Pod) -> None:
        (pod.mounts["bootstrap"] / "secret").write_text("wrong" * 8)
        pod.start()
        pod.wait_for_log("OL-5061")

    def wait_until_whole(self, ids: list[int]) -> None:
        """Waits until the cluster consists of these nodes, and can lose any one of them."""
        first = self.pods[0]
        until("readiness", lambda: all(pod.passes("readinessProbe") for pod in self.pods))
        assert {pod.identity()["cluster"] for pod in self.pods} == {self.cluster}
        until(f"nodes {ids}", lambda: sorted(it["id"] for it in first.get("nodes")["nodes"]) == ids)
        domains = {it["name"]: it["fault_domain"] for it in first.get("nodes")["nodes"]}
        assert domains == {f"outlast-{n}": f"/eu/zone-{n}" for n in range(3)}, domains

        def is_tolerant() -> bool:
            plan = first.get("cluster/plan")
            return not plan["moves"] and all(it["losses"] > 1 and not it.get("uncertain") for it in plan["hubs"])

        until("fault tolerance", is_tolerant)

    def span(self, trace_id: str, name: str, task: str | None = None) -> Span:
        def is_wanted(it: Span) -> bool:
            return (it.trace, it.name) == (trace_id, name) and task in (
                None,
                it.attributes.get("durabletask.task.name"),
            )

        return until(f"the span {name}", lambda: next(filter(is_wanted, self.collector.spans), None))


def main() -> None:
    os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"
    # Stop the pods before the caller gives up and kills this process.
    signal.signal(signal.SIGALRM, signal.default_int_handler)
    signal.alarm(4 * DEADLINE)
    it = Deployment(*sys.argv[1:])
    try:
        for step in (
            it.compose_settings_are_valid,
            it.unsafe_values_do_not_render,
            it.no_cluster_forms_until_every_peer_has_the_secret,
            it.a_new_hub_is_backed_up,
            it.one_trace_spans_the_loss_of_the_founder,
            it.dashboards_query_real_metrics,
            it.the_wiped_founder_waits_for_its_peers_and_rejoins,
            it.a_wiped_member_needs_the_secret,
            it.requests_do_not_wait_for_a_hung_collector,
            it.the_debug_bundle_has_no_secrets_or_payloads,
            it.only_one_pod_may_stop,
            it.only_an_operator_creates_a_second_cluster,
        ):
            print(time.strftime("%T"), step.__name__)
            step()
        print("all steps passed")
    except BaseException:
        for pod in it.pods:
            print(pod.name, *pod.log.read_text().splitlines()[-20:], sep="\n")
        raise
    finally:
        it.collector.running.set()
        for pod in [*it.pods, it.job]:
            pod.stop(kill=True)


if __name__ == "__main__":
    main()

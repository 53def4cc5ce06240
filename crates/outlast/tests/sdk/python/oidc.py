"""OIDC against the npm package oidc-provider: API tokens, a traced worker, the explorer, rotation and an outage."""

import base64
import html
import json
import os
import re
import socket
import ssl
import subprocess
import sys
import threading
import urllib.request
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode, urljoin
from urllib.request import Request

import grpc
import otlp
import traced
from durabletask.worker import TaskHubGrpcWorker
from pods import DEADLINE, until
from single_node import Node, open_url

BINARY, SCRATCH, NODE_JS, NPM, HTTP, HTTPS, GRPC = sys.argv[1:]
CA = f"{SCRATCH}/tls/ca.pem"
EXPLORER = f"https://{HTTPS}/ui/"
SECRET = "test secret+/"


class Browser:
    def __init__(self) -> None:
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=CA))
        cookies = urllib.request.HTTPCookieProcessor()
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls, cookies)
        self.status, self.page, self.url = 0, "", EXPLORER

    def open(self, url: str, **form: str) -> str:
        request = Request(urljoin(self.url, url), urlencode(form).encode() or None)
        self.status, self.page, self.url = open_url(self.opener, request)
        return self.page

    def follow(self, pattern: str, **form: str) -> None:
        link = re.search(pattern, self.page)
        assert link, self.page
        self.open(html.unescape(link[1]), **form)


class Provider:
    def __init__(self) -> None:
        command = [NODE_JS, str(Path(__file__).parent / "../js/oidc_provider.mjs"), NPM, f"{EXPLORER}sso-callback"]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.issuer = self.read_issuer()

    def read_issuer(self) -> str:
        assert self.process.stdout
        return str(next(line for line in self.process.stdout if line.startswith("issuer ")).split()[1])

    def rotate_keys(self) -> None:
        print(file=self.process.stdin, flush=True)
        self.read_issuer()

    def token(self, scope: str = "orders", audience: str = "outlast", alg: str = "RS256", seconds: int = 3600) -> str:
        form = {"grant_type": "client_credentials", "scope": scope, "resource": f"urn:{audience}:{alg}:{seconds}"}
        basic = base64.b64encode(f"shop:{quote(SECRET)}".encode()).decode()
        request = Request(f"{self.issuer}/token", urlencode(form).encode(), {"authorization": f"Basic {basic}"})
        status, body, _ = open_url(Browser().opener, request)
        assert status == 200, body
        return str(json.loads(body)["access_token"])


def call(token: str, route: str = "session") -> Any:
    request = Request(f"https://{HTTPS}/api/v1/{route}", headers={"authorization": f"Bearer {token}"})
    return json.loads(open_url(Browser().opener, request)[1])


def check_tls_1_2() -> None:
    for address, protocol in ((HTTPS, "http/1.1"), (GRPC, "h2")):
        context = ssl.create_default_context(cafile=CA)
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        context.set_alpn_protocols([protocol])
        host, port = address.split(":")
        with context.wrap_socket(socket.create_connection((host, int(port))), server_hostname=host) as stream:
            assert (stream.version(), stream.selected_alpn_protocol()) == ("TLSv1.2", protocol)


def check_tokens(provider: Provider) -> None:
    token, brief = provider.token(), provider.token(seconds=1)
    until("the node has the keys", lambda: "credential" in call(token))
    for alg in ("RS256", "PS256", "ES256", "EdDSA"):
        caller = call(provider.token(alg=alg))["credential"]
        assert (caller["name"], caller["roles"], caller["hubs"]) == ("oidc.shop", ["worker", "client"], ["orders"])
    assert call(token, "hubs/default/instances")["status"] == 403
    header, claims, signature = token.split(".")
    none, hmac = (base64.urlsafe_b64encode(b'{"alg":"%s"}' % it).decode().rstrip("=") for it in (b"none", b"HS256"))
    for wrong, reason in (
        (provider.token(audience="billing"), "audience"),
        (provider.token(scope=""), "no role"),
        (f"{none}.{claims}.", "unsigned"),
        (f"{hmac}.{claims}.{signature}", "not signed with RSA"),
        (f"{header}.{provider.token('staff').split('.')[1]}.{signature}", "signature"),
    ):
        problem = call(wrong)
        assert problem["status"] == 401 and reason in problem["detail"], problem
    until("the token expires", lambda: "expired" in call(brief).get("detail", ""))


def check_traced_worker(token: str, collector: otlp.Receiver) -> None:
    traced.export_to(collector.url)
    worker, client = traced.connect(GRPC, "orders", token, CA)
    with worker:
        worker.start()
        instance, trace = traced.start(client)
        traced.finish(client, instance)
    expected = {"checkout", "outlast.dispatch", "activity:charge"}
    until("the trace arrives", lambda: expected <= {span.name for span in collector.spans if span.trace == trace})


def check_renewal(provider: Provider) -> None:
    """An activity outlasts the token that opened its stream, and runs once."""
    lasting, runs, streams, finish = provider.token(), [], [], threading.Event()

    def authorize(context: Any, done: Any) -> None:
        token = lasting
        if context.method_name == "GetWorkItems":
            streams.append(len(runs))
            token = lasting if runs else provider.token(seconds=2 + len(streams))
        done([("authorization", f"Bearer {token}"), ("taskhub", "orders")], None)

    def export(_context: Any, name: str) -> None:
        runs.append(name)
        if name == "long":
            finish.wait(DEADLINE)

    def report(context: Any, name: str) -> Any:
        yield context.call_activity(export, input=name)

    tls = grpc.ssl_channel_credentials(Path(CA).read_bytes())
    credentials = grpc.composite_channel_credentials(tls, grpc.metadata_call_credentials(authorize))
    _, client = traced.connect(GRPC, "orders", lasting, CA)
    with grpc.secure_channel(GRPC, credentials) as channel, TaskHubGrpcWorker(channel=channel) as worker:
        worker.add_orchestrator(report)
        worker.add_activity(export)
        long = client.schedule_new_orchestration(report, input="long")
        worker.start()
        until("the worker reconnects while the activity runs", lambda: any(streams))
        short = client.schedule_new_orchestration(report, input="short")
        client.wait_for_orchestration_completion(short, timeout=DEADLINE)
        finish.set()
        client.wait_for_orchestration_completion(long, timeout=DEADLINE)
    assert runs == ["long", "short"], runs


def issue_tokens(provider: Provider) -> None:
    """Serves the Rust worker of the calling test: each line on stdin is a token's lifetime."""
    for seconds in sys.stdin:
        # One write on a fresh line, because the node logs to the same pipe.
        os.write(1, f"\ntoken {provider.token(seconds=int(seconds))}\n".encode())


def check_explorer() -> None:
    browser = Browser()
    browser.open("instances?hub=orders")
    browser.follow(r'href="(\./sso[^"]*)"')
    login = browser.url
    assert "began in another browser" in browser.open(f"{EXPLORER}sso-callback?code=x&state=y")
    browser.open(login)
    browser.follow(r'action="([^"]*)"', prompt="login", login="ann@shop.example", password="any")
    browser.follow(r'action="([^"]*)"', prompt="consent")
    assert (browser.status, browser.url) == (200, f"{EXPLORER}instances?hub=orders"), browser.page
    assert "oidc-ann_shop.example-" in browser.page and "viewer, operator" in browser.page


def check_audit(node: Node, token: str) -> None:
    request = Request(f"https://{HTTPS}/api/v1/hubs/spare?confirm=spare", method="DELETE")
    request.add_header("authorization", f"Bearer {token}")
    node.cli("hub create spare")
    status, body, _ = open_url(Browser().opener, request)
    assert status < 300 and "oidc.shop" in node.cli("audit list").stdout, body


def check_second_issuer(partner: Provider) -> None:
    token = partner.token("staff")
    until("the node has the partner's keys", lambda: "credential" in call(token))
    caller = call(token)["credential"]
    assert caller["name"].startswith("oidc_partner.shop-") and caller["roles"] == ["security-admin"], caller
    assert "no role" in call(partner.token("orders"))["detail"]
    headers = {"authorization": f"Bearer {token}", "content-type": "application/json"}
    for name in (caller["name"], "oidc.shop", "service.billing"):
        new = json.dumps({"name": name, "roles": ["viewer"]}).encode()
        status, body, _ = open_url(Browser().opener, Request(f"https://{HTTPS}/api/v1/credentials", new, headers))
        assert status == 422 and "reserved" in body, body


def check_rotation_and_outage(node: Node, provider: Provider) -> str:
    old = provider.token()
    assert "credential" in call(old)
    provider.rotate_keys()
    new, unused = provider.token(), provider.token()
    until("the new key is accepted", lambda: "credential" in call(new))
    assert "signature" in call(old)["detail"]
    provider.process.communicate(timeout=DEADLINE)
    until("the outage is noticed", lambda: call(old)["code"] == "OL-2130")
    assert "credential" in call(unused)
    assert "OL-2130" in [warning["code"] for warning in node.api("status")["warnings"]]
    return new


def main() -> None:
    node, provider, collector = Node(BINARY, SCRATCH, HTTP), Provider(), otlp.Receiver()
    partner = Provider()
    node.cli(f"cluster init --data authority --address {GRPC}")
    node.cli(f"cluster certificate {HTTPS.split(':')[0]} --data authority --out tls")
    (node.directory / "secret").write_text(f"{SECRET}\n")
    settings = f"""
        tls = {{ certificate = "tls/server.pem", key = "tls/server.key" }}
        grpc.listen_tls = "{GRPC}"
        http.listen_tls = "{HTTPS}"
        tracing.endpoint = "{collector.url}"
        [oidc]
        issuer = "{provider.issuer}"
        audience = "outlast"
        role_claims = ["scope", "groups"]
        roles = ["orders=worker@orders", "orders=client@orders", "staff=viewer", "staff=operator@spare"]
        explorer_client_id = "explorer"
        explorer_secret_file = "secret"
        explorer_redirect_url = "{EXPLORER}sso-callback"
        [oidc.partner]
        issuer = "{partner.issuer}"
        audience = "outlast"
        role_claims = ["scope"]
        roles = ["staff=security-admin"]
    """
    with node.running(settings):
        node.cli("hub create orders")
        local = json.loads(node.cli("credential create fallback --role viewer -o json").stdout)["token"]
        check_tls_1_2()
        check_tokens(provider)
        check_second_issuer(partner)
        issue_tokens(provider)
        check_traced_worker(provider.token(), collector)
        check_renewal(provider)
        check_explorer()
        check_audit(node, provider.token("staff"))
        token = check_rotation_and_outage(node, provider)
    with node.running(settings):
        until("a local token works without the provider", lambda: "credential" in call(local))
        assert call(token)["status"] == 503
        assert "sign in with a token" in Browser().open("sso")
    print("all steps passed")


if __name__ == "__main__":
    main()

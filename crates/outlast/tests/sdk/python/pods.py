"""Runs the pods of a rendered chart as local processes.

Volumes become directories, and pod addresses become loopback ports. The command, environment, probes and all other
settings are the chart's.
"""

import base64
import json
import os
import re
import shutil
import ssl
import subprocess
import threading
import time
import tomllib
import urllib.request
from collections.abc import Callable
from functools import cached_property
from pathlib import Path
from typing import Any

DEADLINE = 120
SERVICE_ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"


def until[T](what: str, look: Callable[[], T | None]) -> T:
    end, pause = time.monotonic() + DEADLINE, threading.Event()
    while not (found := look()):
        assert time.monotonic() < end, f"timed out: {what}"
        pause.wait(0.2)
    return found


class Pod:
    def __init__(
        self, manifests: list[Any], ordinal: int, binary: Path, scratch: Path, ports: list[str], spec: Any = None
    ) -> None:
        """`spec` defaults to the StatefulSet's. Files of an earlier pod with the same `scratch` and `ordinal` stay."""
        objects = {(it["kind"], it["metadata"]["name"]): it for it in manifests}
        owner = next(it for it in manifests if it["kind"] == "StatefulSet")
        spec, service = spec or owner["spec"]["template"]["spec"], owner["spec"]["serviceName"]
        assert objects["Service", service]["spec"]["publishNotReadyAddresses"]
        assert owner["spec"]["podManagementPolicy"] == "Parallel"
        names = [f"{owner['metadata']['name']}-{n}" for n in range(owner["spec"]["replicas"])]
        self.name, self.binary, self.container = names[ordinal], binary, spec["containers"][0]
        self.root = scratch / self.name
        self.addresses = dict(zip((4003, 4001, 4002, 4443), ports[4 * ordinal :], strict=False))
        self.mounts = {
            it["name"]: self.path(it["mountPath"].removesuffix(it.get("subPath", "")))
            for it in self.container["volumeMounts"]
        }
        for directory in self.mounts.values():
            directory.mkdir(parents=True, exist_ok=True)
        for volume in spec["volumes"]:
            if "persistentVolumeClaim" in volume or "projected" in volume:
                continue
            is_secret = "secret" in volume
            key = (
                ("Secret", volume["secret"]["secretName"]) if is_secret else ("ConfigMap", volume["configMap"]["name"])
            )
            for file, text in objects[key]["data"].items():
                (self.mounts[volume["name"]] / file).write_bytes(base64.b64decode(text) if is_secret else text.encode())
        fields = {
            "metadata.name": self.name,
            "metadata.labels['topology.kubernetes.io/region']": "eu",
            "metadata.labels['topology.kubernetes.io/zone']": f"zone-{ordinal}",
        }
        self.env = {"PATH": f"{binary.parent}:{os.defpath}"}
        for variable in self.container["env"]:
            value = variable.get("value") or fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
            self.env[variable["name"]] = str(self.path(value)) if value.startswith("/") else value
        domain = f"{service}.{owner['metadata']['namespace']}.svc.cluster.local"
        self.data = self.localize({f"{name}.{domain}:4003": f"{name}={ports[4 * n]}" for n, name in enumerate(names)})
        self.process: subprocess.Popen[bytes] | None = None
        self.log = self.root / "log.txt"
        self.log.touch()

    @property
    def ca(self) -> str:
        return str(self.mounts["tls"] / "ca.crt")

    @cached_property
    def opener(self) -> urllib.request.OpenerDirector:
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.ca))
        return urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)

    def path(self, in_container: str) -> Path:
        return self.root / in_container.lstrip("/")

    def localize(self, dns: dict[str, str]) -> Path:
        """Rewrites the paths and addresses in the settings, and returns the data directory."""
        file = Path(self.env["OUTLAST_CONFIG"])
        config = tomllib.loads(file.read_text().replace('"/', f'"{self.root}/'))
        config["bootstrap"]["peers"] = [dns[peer] for peer in config["bootstrap"]["peers"]]
        for section in (config["grpc"], config["http"]):
            # A public listener must still require TLS and a token once it is on loopback.
            section["listen_tls"] = [it for it in section["listen"] if it.startswith("0.0.0.0")]
            section["listen"] = [it for it in section["listen"] if it not in section["listen_tls"]]
        text = "".join(f"{name}.{key} = {json.dumps(it)}\n" for name in config for key, it in config[name].items())
        file.write_text(re.sub(r'"[\d.]+:(4\d{3})"', lambda it: f'"{self.addresses[int(it[1])]}"', text))
        return Path(config["node"]["data_dir"])

    def use_api_server(self, url: str, ca: Path, token: str) -> None:
        """Mounts a service account's files, and points the command and the hook at them and at `url`."""
        directory = self.path(SERVICE_ACCOUNT)
        directory.mkdir(parents=True, exist_ok=True)
        shutil.copy(ca, directory / "ca.crt")
        (directory / "token").write_text(token)
        for action in (self.container, *(it["exec"] for it in self.container.get("lifecycle", {}).values())):
            action["command"] = [
                it.replace("https://kubernetes.default.svc", url).replace(SERVICE_ACCOUNT, str(directory))
                for it in action["command"]
            ]

    def start(self) -> None:
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(self.container["command"], env=self.env, stdout=log, stderr=log)

    def stop(self, *, kill: bool = False) -> None:
        if self.process:
            (self.process.kill if kill else self.process.terminate)()
            self.process.wait(DEADLINE)
            self.process = None

    def lose_volume(self) -> None:
        self.stop(kill=True)
        shutil.rmtree(self.mounts["data"])
        self.mounts["data"].mkdir()

    def wait_for_log(self, text: str) -> None:
        until(f"{self.name} logs {text}", lambda: text in self.log.read_text())

    def identity(self) -> Any:
        file = self.data / "cluster/identity.json"
        return json.loads(file.read_text()) if file.exists() else None

    def fetch(self, url: str) -> str | None:
        assert self.process and self.process.poll() is None, f"{self.name} is not running"
        try:
            with self.opener.open(url, timeout=DEADLINE) as response:
                return str(response.read().decode())
        except OSError:
            return None

    def passes(self, probe: str) -> bool:
        get = self.container[probe]["httpGet"]
        port = next(it["containerPort"] for it in self.container["ports"] if it["name"] == get["port"])
        return self.fetch(f"{get['scheme'].lower()}://{self.addresses[port]}{get['path']}") is not None

    def get(self, route: str) -> Any:
        return json.loads(until(route, lambda: self.fetch(f"http://{self.addresses[4002]}/api/v1/{route}")))

    def exec(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Like `kubectl exec POD -- outlast ...`."""
        command = [str(self.binary), "--server", f"http://{self.addresses[4002]}", *arguments]
        return subprocess.run(command, env=self.env, capture_output=True, text=True, timeout=DEADLINE)

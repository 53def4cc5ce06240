"""One `outlast dev` process with its own directory and settings file."""

import json
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from pods import DEADLINE, until


def open_url(opener: urllib.request.OpenerDirector, request: urllib.request.Request) -> tuple[int, str, str]:
    """Returns the status, the body and the URL after redirects."""
    try:
        response = opener.open(request, timeout=DEADLINE)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        return response.status, response.read().decode(), response.url


class Node:
    def __init__(self, binary: str, directory: str, address: str) -> None:
        self.binary, self.directory, self.address = binary, Path(directory), address
        self.directory.mkdir(parents=True)
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    @contextmanager
    def running(self, settings: str) -> Iterator[None]:
        (self.directory / "outlast.toml").write_text(f"storage.segment_bytes = '4MiB'\nhubs.partitions = 2\n{settings}")
        words = f"dev --config outlast.toml --data data --grpc 127.0.0.1:0 --http {self.address}".split()
        with subprocess.Popen([self.binary, *words], cwd=self.directory, env={}, stdin=subprocess.DEVNULL) as process:
            try:
                until("the node is ready", lambda: process.poll() is not None or self.is_ready())
                assert process.poll() is None, "the node did not start"
                yield
            finally:
                process.kill()

    def is_ready(self) -> bool:
        try:
            return open_url(self.opener, urllib.request.Request(f"http://{self.address}/readyz"))[0] == 200
        except OSError:
            return False

    def api(self, route: str, body: object = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"http://{self.address}/api/v1/{route}", data)
        request.add_header("content-type", "application/json")
        return json.loads(open_url(self.opener, request)[1] or "null")

    def cli(self, line: str, *more: str, status: int = 0) -> subprocess.CompletedProcess[str]:
        command = [self.binary, "--server", f"http://{self.address}", *line.split(), *more]
        done = subprocess.run(command, cwd=self.directory, env={}, capture_output=True, text=True, timeout=DEADLINE)
        assert done.returncode == status, done
        return done

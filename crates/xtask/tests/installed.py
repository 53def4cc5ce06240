"""Installs each package and uses it. `cargo xtask install-test` runs this in its own namespaces."""

import contextlib
import json
import os
import shlex
import socket
import subprocess
import sys
import urllib.request
from pathlib import Path

LIMIT_SECONDS = 600


def run(*command):
    print("$", *command, flush=True)
    subprocess.run(command, check=True, timeout=LIMIT_SECONDS)


def package(ending):
    [found] = Path("packages").glob(f"*{ending}")
    return found


def isolate():
    """Sends writes to the system's directories to memory, and hides its service manager."""
    assert os.getpid() == 1, "run `cargo xtask install-test`"
    run("ip", "link", "set", "lo", "up")
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    for name in ["etc", "usr", "var"]:
        upper, work = Path(f"/run/overlay/{name}/upper"), Path(f"/run/overlay/{name}/work")
        upper.mkdir(parents=True)
        work.mkdir()
        layers = f"lowerdir=/{name},upperdir={upper},workdir={work}"
        run("mount", "-t", "overlay", "overlay", "-o", layers, f"/{name}")


@contextlib.contextmanager
def server(command, user=None):
    """Waits for the readiness notification, as systemd does, and loads the explorer."""
    path = Path("/run/notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notifications:
        notifications.bind(str(path))
        notifications.settimeout(LIMIT_SECONDS)
        path.chmod(0o666)
        process = subprocess.Popen(command, env={"NOTIFY_SOCKET": str(path)}, user=user, group=user)
        assert b"READY=1" in notifications.recv(1024)
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open("http://127.0.0.1:4002/ui/", timeout=LIMIT_SECONDS) as page:
            assert b"Outlast" in page.read()
        yield
        process.terminate()
        assert process.wait(LIMIT_SECONDS) == 0
    path.unlink()


def run_first_orchestration(binary):
    """Runs the tutorial's worker with the published SDK, whose interpreter is the first argument."""
    page = Path(__file__).parents[3] / "docs/getting-started/first-orchestration.md"
    Path("greet.py").write_text(page.read_text().split("```python\n")[1].split("```")[0])
    command = [sys.argv[1], "greet.py", "127.0.0.1:4001", "default"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, env={}) as worker:
        run(binary, "instance", "start", "greet", "--id", "greet-1", "--input", '"world"')
        run(binary, "instance", "raise", "greet-1", "answer", "--data", '"come in"')
        ended = subprocess.check_output([binary, "-o", "json", "instance", "wait", "greet-1"], timeout=LIMIT_SECONDS)
        assert json.loads(ended)["output"] == ["hello world", "come in"], ended
        worker.communicate(b"\n", timeout=LIMIT_SECONDS)


def check_binary(prefix):
    binary = Path(prefix, "bin/outlast").resolve()
    with server([binary, "dev", "--data", f"{prefix}/data"]):
        run_first_orchestration(binary)
    run(binary, "demo", "--once")


def check_deb():
    run("dpkg", "--install", package(".deb"))
    lines = Path("/usr/lib/systemd/system/outlast.service").read_text().splitlines()
    unit = dict(line.split("=", 1) for line in lines if "=" in line)
    service = shlex.split(unit["ExecStart"]), unit["User"]
    with server(*service):
        run("/usr/bin/outlast", "hub", "create", "orders")
        run("/usr/bin/outlast", "hub", "create", "default")
        run_first_orchestration("/usr/bin/outlast")
    run("/usr/bin/outlast", "demo", "--once")

    run("dpkg", "--purge", "outlast")
    assert not Path("/usr/bin/outlast").exists()
    run("dpkg", "--install", package(".deb"))
    assert "raft v" in Path("/usr/share/doc/outlast/THIRD-PARTY-NOTICES").read_text()

    # As in the TLS guide: root issues the certificate, and the package's user must be able to read its key.
    data = "--data=/var/lib/outlast"
    subprocess.run(["/usr/bin/outlast", "cluster", "init", data], check=True, user=unit["User"], group=unit["Group"])
    run("/usr/bin/outlast", "cluster", "certificate", "localhost", data, "--out=/etc/outlast")
    with open("/etc/outlast/outlast.toml", "a") as settings:
        settings.write('http.listen_tls = ["127.0.0.1:4443"]\n')
        settings.write('tls = { certificate = "/etc/outlast/server.pem", key = "/etc/outlast/server.key" }\n')
    with server(*service):
        run("/usr/bin/outlast", "partition", "list", "orders")


isolate()
check_deb()
check_binary("cargo")

run(sys.executable, "-m", "venv", "venv")
run("venv/bin/pip", "install", "--no-index", "--disable-pip-version-check", package(".whl"))
check_binary("venv")

run("tar", "-xf", package(".tar.gz"), "--strip-components=1", "-C", "/usr/local")
run("cmp", "/usr/local/bin/outlast", "/usr/bin/outlast")
run("/usr/local/bin/outlast", "--version")
assert Path("/usr/local/share/man/man1/outlast-serve.1.gz").exists()
print("all installations work")

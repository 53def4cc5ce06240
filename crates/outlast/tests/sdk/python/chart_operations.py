"""Follows docs/operations/kubernetes.md under a real control plane. `cargo xtask kubernetes` runs it.

Usage: chart_operations.py OUTLAST TOOLS_DIRECTORY
"""

import base64
import shutil
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

import pods
from control_plane import ControlPlane
from kubelet import Kubelet
from pods import Pod, until

CHART = Path(__file__).resolve().parents[5] / "deploy/helm/outlast"
NAMES = [f"outlast-{n}" for n in range(3)]
SERVERS = "-l app.kubernetes.io/name=outlast,app.kubernetes.io/instance=outlast"


class Operations:
    def __init__(self, plane: ControlPlane, kubelet: Kubelet) -> None:
        self.plane, self.kubelet = plane, kubelet
        self.backup = f"file://{plane.directory}/backup"

    def install_with_a_wrong_image_and_correct_it(self) -> None:
        values = f"image.tag=broken,minReadySeconds=1,backup.url={self.backup},updateStrategy=OnDelete"
        self.run(f"helm install outlast '{CHART}' --set {values}")
        until("three servers and a job", lambda: len(self.kubelet.containers) == 4)
        self.upgrade("image.tag=v1")
        self.run(f"kubectl delete pod {SERVERS}")
        self.wait_for("v1")
        self.outlast("hub create orders --survive zone --partitions 2")
        self.outlast("instance start order --id order-1 --hub orders")
        until("health", lambda: all(it["losses"] == 2 for it in self.pod(0).get("cluster/plan")["hubs"]))
        self.outlast("node list")
        self.kubelet.fewest_running = 3

    def without_the_policy_an_upgrade_with_a_pod_down_is_refused(self) -> None:
        self.lose_machine(0)
        assert "only 2 of 3 pods are ready" in self.upgrade("image.tag=v2,updateStrategy=RollingUpdate", fails=True)
        self.kubelet.dead.clear()
        self.wait_for("v1")

    def upgrade_and_expose(self) -> None:
        before = self.plane.items("Secret")["outlast-tls"]["data"]
        self.outlast("upgrade hold")
        self.upgrade(f"updateStrategy=RollingUpdate --values '{CHART}/ci/exposed-values.yaml'")
        self.run("kubectl rollout status statefulset/outlast --timeout 10m")
        self.wait_for("20270102")
        self.outlast("upgrade finalize --yes")
        assert "grpc.outlast.example" in self.run("kubectl get ingress")
        assert self.plane.items("Service")["outlast"]["spec"]["type"] == "LoadBalancer"
        (self.plane.directory / "ca.pem").write_bytes(base64.b64decode(before["ca.crt"]))
        certificate = self.pod(0).mounts["tls"] / "tls.crt"
        self.run(f"openssl verify -CAfile ca.pem -verify_hostname outlast.example {certificate}")
        self.run(f"openssl x509 -in {certificate} -checkend {825 * 86400}", fails=True)

    def an_upgrade_deletes_no_pod_while_one_is_down(self) -> None:
        self.lose_machine(0)
        before = {name: it["metadata"]["uid"] for name, it in self.plane.items("Pod").items()}
        self.upgrade("image.tag=v3")
        until("a rejected deletion", lambda: "until outlast-0 is ready" in str(self.plane.items("Event")))
        self.run("kubectl events --for statefulset/outlast --types Warning")
        self.outlast("instance start order --id order-2 --hub orders", pod=1)
        for name in NAMES:
            it = self.plane.items("Pod")[name]
            assert it["metadata"]["uid"] == before[name] and "deletionTimestamp" not in it["metadata"]
        self.kubelet.dead.clear()
        self.wait_for("v3")

    def a_deleted_pod_keeps_running_if_a_failure_is_unnoticed(self) -> None:
        last = self.kubelet.containers["outlast-2"]
        self.kubelet.dead["outlast-0"] = False
        until("the failure", lambda: not self.pod(0).process)
        self.upgrade("image.tag=v4")
        hook = until("the hook", lambda: last.hook)
        self.outlast("upgrade next --node outlast-2 --timeout 20s --bootstrap-config $OUTLAST_CONFIG", pod=2, status=8)
        self.outlast("instance start order --id order-3 --hub orders", pod=1)
        assert hook.poll() is None
        self.kubelet.dead.clear()
        self.wait_for("v4")
        assert hook.returncode == 0

    def pods_that_are_deleted_together_stop_in_turn(self) -> None:
        self.run(f"kubectl delete pod {SERVERS} --timeout 5m")
        self.wait_for("v4")
        assert self.kubelet.fewest_running == 2, "two servers were down at once"

    def a_broken_image_stops_at_one_pod(self) -> None:
        self.upgrade("image.tag=broken")
        until("the broken pod", lambda: self.pod(2).container["image"].endswith(":broken"))
        self.run("helm rollback outlast")
        self.wait_for("v4")

    def a_rejoined_pod_is_ready_only_with_its_replicas(self) -> None:
        self.replace_volumes(1)
        pod = self.pod(1)
        until("readiness", lambda: pod.passes("readinessProbe"))
        assert all(it["losses"] == 2 for it in pod.get("cluster/plan")["hubs"])
        until("the old entry's removal", lambda: len(self.pod(0).get("nodes")["nodes"]) == 3)
        self.wait_for("v4")
        assert self.kubelet.fewest_running == 2, "two servers were down at once"

    def recover_from_one_volume(self) -> None:
        self.replace_volumes(1, 2, flags="--now")
        self.upgrade("maintenance=true")
        self.run(f"kubectl delete pod {SERVERS} --grace-period 30")
        until("idle pods", lambda: all("sleep" in self.pod(n).container["command"][-1] for n in range(3)))
        self.outlast("cluster recover plan --data data --dead outlast-1,outlast-2 --allow-unencrypted --out plan.json")
        self.outlast("cluster recover apply --data data --plan plan.json --yes")
        self.upgrade("maintenance=false")
        self.run(f"kubectl delete pod {SERVERS}")
        self.wait_for("v4")
        until(
            "a decision", lambda: "awaiting_decision" in self.kubelet.exec(NAMES[0], "outlast recovery status").stdout
        )
        self.outlast("recovery decide orders keep --yes")
        self.check_orders(3)
        self.outlast("backup create orders")

    def restore_after_losing_every_volume(self) -> None:
        self.replace_volumes(0, 1, 2, flags="--now")
        self.run("kubectl delete job --all")
        self.upgrade("image.tag=v4")
        self.run("helm rollback outlast")
        self.expect_no_cluster("Kubernetes records")
        self.outlast("cluster bootstrap")
        self.wait_for("v4")
        self.outlast(f"cluster restore --from {self.backup} --with-credentials --yes")
        self.outlast("hub thaw orders --yes")
        self.check_orders(4)

    def scale_to_zero_and_back(self) -> None:
        self.run("kubectl scale statefulset/outlast --replicas 0")
        self.wait_until_only()
        self.run("kubectl scale statefulset/outlast --replicas 3")
        self.wait_for("v4")
        self.lose_machine(0)
        self.run("kubectl scale statefulset/outlast --replicas 0")
        self.run(f"kubectl delete pod {SERVERS} --wait=false")
        self.wait_until_only("outlast-0")
        self.kubelet.dead.clear()
        self.wait_until_only()
        self.run("kubectl scale statefulset/outlast --replicas 3")
        self.wait_for("v4")

    def the_stop_check_recognizes_deletions(self) -> None:
        """The default namespace cannot be deleted, so this asks about a second release, whose pods never run."""
        self.lose_machine(0)
        self.run(f"helm install outlast '{CHART}' -n other --create-namespace --set updateStrategy=OnDelete")
        until("a pod", lambda: self.plane.serves("/api/v1/namespaces/other/pods/outlast-2"))
        token = self.plane.directory / "other.token"
        token.write_text(self.plane.run("kubectl create token outlast -n other"))
        check = "upgrade next --node outlast-2 --timeout 0s --bootstrap-config $OUTLAST_CONFIG"
        check += f" --kubernetes-namespace {self.plane.url}/api/v1/namespaces/other"
        check += f" --ca {self.plane.ca} --token-file {token}"
        self.run("kubectl delete statefulset outlast -n other --cascade=orphan")
        until("a refusal", lambda: "quorum is 2" in self.kubelet.exec(NAMES[2], f"outlast {check}").stdout)
        self.run("kubectl delete namespace other --wait=false")
        self.outlast(check, pod=2)
        self.kubelet.dead.clear()
        self.wait_for("v4")

    def uninstall_with_a_pod_down_and_reinstall(self) -> None:
        self.lose_machine(0)
        self.run("helm uninstall outlast")
        until("the live pods to stop", lambda: list(self.plane.items("Pod")) == ["outlast-0"])
        self.kubelet.dead.clear()
        until("the last pod to go", lambda: not self.plane.items("Pod"))
        self.run(f"helm install outlast '{CHART}' --set image.tag=v5,minReadySeconds=1 --wait --timeout 10m")
        self.wait_for("v5")
        self.check_orders(5)
        self.plane.run("kubectl delete events --field-selector type=Warning")
        self.lose_machine(1)
        self.run("kubectl rollout restart statefulset/outlast")
        until("a rejected deletion", lambda: "until outlast-1 is ready" in str(self.plane.items("Event")))
        assert "deletionTimestamp" not in self.plane.items("Pod")["outlast-2"]["metadata"]

    def gitops_installs_and_stops_trusting_loopback(self) -> None:
        self.kubelet.dead.clear()
        self.run("helm uninstall outlast")
        until("the pods to go", lambda: not self.plane.items("Pod"))
        self.run("kubectl delete pvc --all")
        self.run("kubectl delete configmap outlast-created")
        self.backup += "-gitops"
        self.run(f"kubectl create secret generic peers --from-literal secret={'s' * 32}")
        files = "ca.crt=server.crt,tls.crt=server.crt,tls.key=server.key"
        self.run(f"kubectl create secret generic clients --from-file {files}")
        self.apply("v5")
        self.wait_for("v5")
        # A sole node without any credential would refuse to lock everyone out.
        self.outlast("credential create viewer --role viewer > /dev/null")
        self.apply("v6", trust_loopback="false")
        self.wait_for("v6")
        assert self.kubelet.exec(NAMES[0], "outlast status").returncode
        can_i = "kubectl auth can-i --as system:serviceaccount:default:outlast-init"
        for forbidden in ("patch configmap/outlast", "create configmaps", "delete configmap/outlast-created"):
            self.run(f"{can_i} {forbidden}", fails=True)

    def gitops_upgrade_keeps_a_needed_pod_without_a_token_or_a_quorum(self) -> None:
        last = self.kubelet.containers["outlast-2"]
        self.kubelet.dead["outlast-0"] = False
        until("the failure", lambda: not self.pod(0).process)
        self.apply("v7", trust_loopback="false")
        hook = until("the hook", lambda: last.hook)
        check = "upgrade next --node outlast-2 --timeout 15s --bootstrap-config $OUTLAST_CONFIG"
        self.outlast(check, pod=2, status=8)
        self.kubelet.dead["outlast-1"] = False
        self.outlast(check, pod=2, status=8)
        assert hook.poll() is None
        self.kubelet.dead.clear()
        self.wait_for("v7")
        assert hook.returncode == 0

    def deleting_the_stateful_set_stops_its_pods(self) -> None:
        for cascade in ("background", "foreground"):
            self.run(f"kubectl delete statefulset outlast --cascade={cascade} --timeout 5m")
            self.wait_until_only()
            self.apply("v7", trust_loopback="false")
            self.wait_for("v7")

    def gitops_creates_no_second_cluster(self) -> None:
        self.replace_volumes(0, 1, 2, flags="--now")
        self.run("kubectl delete job --all")
        self.apply("v7")
        self.expect_no_cluster("Kubernetes records")
        # As after the loss of the namespace.
        self.run("kubectl delete --filename manifests.yaml")
        self.run("kubectl delete configmap outlast-created")
        until("the pods to go", lambda: not self.plane.items("Pod"))
        self.apply("v7")
        self.expect_no_cluster(f"{self.backup} records")
        self.backup = "s3://unreachable/outlast"
        self.apply("v7")
        self.run(f"kubectl delete pod {SERVERS}")
        self.expect_no_cluster("cannot be checked")
        self.outlast("cluster bootstrap")
        self.wait_for("v7")
        self.run("kubectl wait job --all --for condition=Complete --timeout 5m")

    def apply(self, tag: str, trust_loopback: str = "true") -> None:
        values = f"image.tag={tag},minReadySeconds=1,backup.url={self.backup},bootstrap.existingSecret=peers"
        values += rf",tls.existingSecret=clients,settings.security\.trust_loopback={trust_loopback}"
        values += ",backup.allowUnencrypted=true" * self.backup.startswith("s3:")
        store = {"ENDPOINT_URL": "https://127.0.0.1:1", "ACCESS_KEY_ID": "id", "SECRET_ACCESS_KEY": "key"}
        for n, (name, value) in enumerate(store.items()):
            values += f",extraEnv[{n}].name=AWS_{name},extraEnv[{n}].value={value}"
        manifests = self.run(f"helm template outlast '{CHART}' --set '{values}'")
        (self.plane.directory / "manifests.yaml").write_text(manifests)
        self.run("kubectl apply --filename manifests.yaml")

    def expect_no_cluster(self, reason: str) -> None:
        def refusals() -> list[str]:
            jobs = [it for name, it in list(self.kubelet.containers.items()) if name not in NAMES and it.is_running()]
            return [line for it in jobs for line in it.pod.log.read_text().splitlines() if reason in line]

        print(until("the job's refusal", refusals)[0])
        assert not any(self.pod(n).identity() for n in range(3))

    def run(self, line: str, *, fails: bool = False) -> str:
        print("$", line)
        output = self.plane.run(line, fails=fails)
        print(output if fails or not line.startswith("helm") else "", end="")
        return output

    def upgrade(self, values: str, *, fails: bool = False) -> str:
        return self.run(f"helm upgrade outlast '{CHART}' --reuse-values --set {values}", fails=fails)

    def outlast(self, line: str, pod: int = 0, status: int = 0) -> None:
        done = self.kubelet.exec(NAMES[pod], f"outlast {line}")
        print(f"$ kubectl exec {NAMES[pod]} -- outlast {line}\n{done.stdout}", end="")
        assert done.returncode == status, done.returncode

    def pod(self, ordinal: int) -> Pod:
        return self.kubelet.containers[NAMES[ordinal]].pod

    def status(self) -> Any:
        assert self.kubelet.is_alive()
        return self.plane.items("StatefulSet")["outlast"]["status"]

    def wait_for(self, tag: str) -> None:
        def is_ready(name: str) -> bool:
            it = self.kubelet.containers[name]
            return (it.pod.container["image"], it.reported, it.deleted_at) == (
                f"outlast:{tag}",
                ("Running", True),
                None,
            )

        until(
            f"three ready pods of {tag}", lambda: self.status().get("readyReplicas") == 3 and all(map(is_ready, NAMES))
        )

    def wait_until_only(self, *names: str) -> None:
        until("the servers to stop", lambda: self.plane.items("Pod").keys() & NAMES == set(names))

    def lose_machine(self, ordinal: int) -> None:
        self.kubelet.dead[NAMES[ordinal]] = True
        until("an unready pod", lambda: self.status().get("readyReplicas") == 2)

    def replace_volumes(self, *ordinals: int, flags: str = "") -> None:
        old = {n: self.pod(n) for n in ordinals}
        self.run(f"kubectl delete pvc {' '.join(f'data-{NAMES[n]}' for n in ordinals)} --wait=false")
        self.run(f"kubectl delete pod {' '.join(NAMES[n] for n in ordinals)} {flags}")
        until("new pods", lambda: all(self.pod(n) is not old[n] and self.pod(n).process for n in ordinals))

    def check_orders(self, count: int) -> None:
        """Finds the orders so far, and adds one."""
        for n in range(1, count + 1):
            assert self.pod(2).get(f"hubs/orders/instances/order-{n}")["name"] == "order"
        self.outlast(f"instance start order --id order-{count + 1} --hub orders")


def main() -> None:
    pods.DEADLINE = 300
    binary, tools = (Path(it).resolve() for it in sys.argv[1:])
    scratch = Path(tempfile.mkdtemp(prefix="outlast-kubernetes-"))
    print("after a failure, the logs stay in", scratch)
    with ControlPlane(tools, scratch) as plane:
        kubelet = Kubelet(plane, binary)
        kubelet.start()
        it = Operations(plane, kubelet)
        try:
            for step in (
                it.install_with_a_wrong_image_and_correct_it,
                it.without_the_policy_an_upgrade_with_a_pod_down_is_refused,
                it.upgrade_and_expose,
                it.an_upgrade_deletes_no_pod_while_one_is_down,
                it.a_deleted_pod_keeps_running_if_a_failure_is_unnoticed,
                it.pods_that_are_deleted_together_stop_in_turn,
                it.a_broken_image_stops_at_one_pod,
                it.a_rejoined_pod_is_ready_only_with_its_replicas,
                it.recover_from_one_volume,
                it.restore_after_losing_every_volume,
                it.scale_to_zero_and_back,
                it.the_stop_check_recognizes_deletions,
                it.uninstall_with_a_pod_down_and_reinstall,
                it.gitops_installs_and_stops_trusting_loopback,
                it.gitops_upgrade_keeps_a_needed_pod_without_a_token_or_a_quorum,
                it.deleting_the_stateful_set_stops_its_pods,
                it.gitops_creates_no_second_cluster,
            ):
                print("\n==", time.strftime("%T"), step.__name__)
                step()
        finally:
            kubelet.stopping.set()
            kubelet.join()
    shutil.rmtree(scratch)
    print("all steps passed")


if __name__ == "__main__":
    main()

"""Starts a payment with a token, runs it, and checks that the gRPC API names no caller."""

import sys

import grpc
from durabletask.client import TaskHubGrpcClient
from durabletask.internal import orchestrator_service_pb2 as pb
from durabletask.internal import orchestrator_service_pb2_grpc as stubs
from durabletask.worker import TaskHubGrpcWorker

ADDRESS, TOKEN = sys.argv[1:]
METADATA = [("authorization", f"Bearer {TOKEN}")]


def payment(ctx, _):
    return (yield ctx.wait_for_external_event("approval"))


with TaskHubGrpcWorker(host_address=ADDRESS) as worker:
    worker.add_orchestrator(payment)
    worker.start()
    client = TaskHubGrpcClient(host_address=ADDRESS, metadata=METADATA)
    client.schedule_new_orchestration(payment, instance_id="pay")
    client.wait_for_orchestration_start("pay", timeout=120)
    print("waiting", flush=True)
    assert client.wait_for_orchestration_completion("pay", timeout=120).serialized_output == "5"

stub = stubs.TaskHubSidecarServiceStub(grpc.insecure_channel(ADDRESS))
for for_worker in True, False:
    request = pb.StreamInstanceHistoryRequest(instanceId="pay", forWorkItemProcessing=for_worker)
    sent = b"".join(chunk.SerializeToString() for chunk in stub.StreamInstanceHistory(request, metadata=METADATA))
    assert b"approval" in sent
    assert b"\nann\n" not in sent
    assert b"\nbob\n" not in sent

"""Starts many instances with large inputs in the hub `heavy`, all at one moment: `burst.py ADDRESS`."""

import secrets
import sys

import grpc
from durabletask.internal import orchestrator_service_pb2 as pb
from durabletask.internal.orchestrator_service_pb2_grpc import TaskHubSidecarServiceStub

STARTS = 48
INPUT_BYTES = 1_000_000

start = TaskHubSidecarServiceStub(grpc.insecure_channel(sys.argv[1])).StartInstance
large = [
    pb.CreateInstanceRequest(name="unhosted", input={"value": f'"{number}{secrets.token_hex(INPUT_BYTES // 2)}"'})
    for number in range(STARTS)
]
# Wakes the groups of `default`: those that doze would miss no heartbeat for a long while.
for number in range(16):
    start(pb.CreateInstanceRequest(instanceId=f"small-{number}", name="unhosted"))
for started in [start.future(request, metadata=[("taskhub", "heavy")], timeout=200) for request in large]:
    started.result()

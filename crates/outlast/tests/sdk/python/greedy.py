"""A worker and a client that ask for far more than they can take at once: `greedy.py ADDRESS LEADERS_HTTP`."""

import sys
import urllib.request

import grpc
from durabletask.internal import orchestrator_service_pb2 as pb
from durabletask.internal.orchestrator_service_pb2_grpc import TaskHubSidecarServiceStub

IDS = [f"large-{number}" for number in range(256)]
INPUT = f'"{"x" * 1_000_000}"'
# The backlogs of both nodes, all that a session takes, and what lies in sockets.
BUILT_BYTES_MAX = 128 << 20


def connect():
    # A connection of its own, whose window does not grow.
    options = [("grpc.use_local_subchannel_pool", 1), ("grpc.http2.bdp_probe", 0)]
    return TaskHubSidecarServiceStub(grpc.insecure_channel(sys.argv[1], options))


def built_bytes():
    lines = urllib.request.urlopen(f"{sys.argv[2]}/metrics").read().decode().splitlines()
    return sum(int(line.split()[-1]) for line in lines if line.startswith("outlast_work_items_sent_bytes"))


client, worker = connect(), connect()
for instance in IDS:
    client.StartInstance(pb.CreateInstanceRequest(instanceId=instance, name="large", input={"value": INPUT}))
items = worker.GetWorkItems(pb.GetWorkItemsRequest(maxConcurrentOrchestrationWorkItems=10_000))
turns = (item.orchestratorRequest.instanceId for item in items if item.HasField("orchestratorRequest"))
handed = [next(turns)]

asked = [pb.GetInstanceRequest(instanceId=instance, getInputsAndOutputs=True) for instance in IDS * 2]
reads = [client.GetInstance.future(request, timeout=200) for request in asked]
while reads:
    assert reads.pop(0).result().orchestrationState.input.value == INPUT

assert 0 < built_bytes() < BUILT_BYTES_MAX, f"{built_bytes()} bytes for a worker that has read one item"
handed += [next(turns) for _ in IDS[1:]]
assert sorted(handed) == sorted(IDS), "each is handed out once"

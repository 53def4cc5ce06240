"""So many lists at once that their reads together are more than a hub admits: `lists.py ADDRESS`."""

import sys

import grpc
from durabletask.internal import orchestrator_service_pb2 as pb
from durabletask.internal.orchestrator_service_pb2_grpc import TaskHubSidecarServiceStub

PAGE = 192
client = TaskHubSidecarServiceStub(grpc.insecure_channel(sys.argv[1]))


def at_once(call, requests):
    return [answer.result() for answer in [call.future(request, timeout=90) for request in requests]]


at_once(client.StartInstance, [pb.CreateInstanceRequest(instanceId=str(id), name="listed") for id in range(1_000)])
pages = at_once(client.QueryInstances, [pb.QueryInstancesRequest(query={"maxInstanceCount": PAGE})] * 3_000)
assert {len(page.orchestrationState) for page in pages} == {PAGE}

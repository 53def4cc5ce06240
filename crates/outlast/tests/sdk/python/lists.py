"""Many more lists at once than a hub runs together: `lists.py ADDRESS`."""

import sys

import grpc
from durabletask.internal import orchestrator_service_pb2 as pb
from durabletask.internal.orchestrator_service_pb2_grpc import TaskHubSidecarServiceStub

PAGE = 192
client = TaskHubSidecarServiceStub(grpc.insecure_channel(sys.argv[1]))


def at_once(call, requests):
    return [answer.result() for answer in [call.future(request, timeout=200) for request in requests]]


at_once(client.StartInstance, [pb.CreateInstanceRequest(instanceId=str(id), name="listed") for id in range(PAGE + 1)])
pages = at_once(client.QueryInstances, [pb.QueryInstancesRequest(query={"maxInstanceCount": PAGE})] * 100)
assert {len(page.orchestrationState) for page in pages} == {PAGE}

"""A worker and a client of a server that asks for TLS and a proof.

    secured.py HOST:PORT HUB TOKEN_FILE    runs one orchestration, then asks for what it may not have

The authority to trust comes from GRPC_DEFAULT_SSL_ROOTS_FILE_PATH, as the SDK's users give it.
"""

import sys

import grpc
from durabletask.client import TaskHubGrpcClient
from durabletask.worker import TaskHubGrpcWorker


def greet(_, name):
    return f"hello {name}"


def greeting(ctx, name):
    return (yield ctx.call_activity(greet, input=name))


def refused(code, **how):
    client = TaskHubGrpcClient(secure_channel=True, **how)
    try:
        client.get_orchestration_state("nobody")
    except grpc.RpcError as error:
        assert error.code() == code, error
    else:
        raise AssertionError(f"{how} was let in")


def main(address, hub, token_file):
    with open(token_file, encoding="utf-8") as file:
        token = ("authorization", "Bearer " + file.read().strip())
    proof = [("taskhub", hub), token]
    with TaskHubGrpcWorker(host_address=address, secure_channel=True, metadata=proof) as worker:
        worker.add_orchestrator(greeting)
        worker.add_activity(greet)
        worker.start()
        client = TaskHubGrpcClient(host_address=address, secure_channel=True, metadata=proof)
        done = client.wait_for_orchestration_completion(
            client.schedule_new_orchestration(greeting, input="ann"), timeout=60
        )
        assert done.serialized_output == '"hello ann"', done
    as_dapr = [("taskhub", hub.upper()), ("dapr-api-token", token[1].removeprefix("Bearer "))]
    client = TaskHubGrpcClient(host_address=address, secure_channel=True, metadata=as_dapr)
    assert client.get_orchestration_state(done.instance_id)
    refused(grpc.StatusCode.UNAUTHENTICATED, host_address=address, metadata=[("dapr-api-token", "wrong")])
    refused(grpc.StatusCode.UNAUTHENTICATED, host_address=address, metadata=[("taskhub", hub)])
    refused(grpc.StatusCode.PERMISSION_DENIED, host_address=address, metadata=[("taskhub", "other"), token])


if __name__ == "__main__":
    main(*sys.argv[1:4])

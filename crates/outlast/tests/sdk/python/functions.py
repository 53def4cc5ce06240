"""The published client of Durable Functions for Python against the HTTP API.

    functions.py GRPC HTTP     a worker connects to the first address, the client asks the second

Not here: each answer word for word; those are transcripts of the crate `ingress`.
"""

import asyncio
import json
import sys
from datetime import datetime

from azure.durable_functions import DurableOrchestrationClient, EntityId, OrchestrationRuntimeStatus as Status
from azure.durable_functions.models.utils.http_utils import _close_session
from scenarios import Server


def waits(context, given):
    return [given, (yield context.wait_for_external_event("go"))]


def client_of(address):
    """Made as the host of Functions makes it for a function that asks for one."""
    base = f"{address}/runtime/webhooks/durabletask/"
    urls = {"id": "ID", "statusQueryGetUri": f"{base}instances/ID"}
    binding = {"taskHubName": "default", "creationUrls": {}, "managementUrls": urls, "rpcBaseUrl": base}
    return DurableOrchestrationClient(json.dumps(binding))


async def one_life(server, client):
    instance = await client.start_new("waits", "a b+100%", {"é": 0})
    await client.suspend(instance, "a b")
    await client.resume(instance, "c+d")
    await client.raise_event(instance, "go", "now")
    server.finished(instance)
    status = await client.get_status(instance, show_history=True)
    # This client sends each value as a text that holds its JSON.
    assert [json.loads(text) for text in status.output] == [{"é": 0}, "now"], status.to_json()
    again = (await client.restart(instance))["id"]
    await client.terminate(again, "enough")
    server.finished(again)
    assert (await client.get_status(again)).runtime_status == Status.Terminated
    assert (await client.purge_instance_history(again)).instances_deleted == 1


async def lists_and_purges(client):
    await client.start_new("waits", "open")
    assert {status.instance_id for status in await client.get_status_all()} == {"a b+100%", "open"}
    ended = await client.get_status_by(datetime.min, datetime.max, [Status.Completed])
    assert [status.instance_id for status in ended] == ["a b+100%"]
    assert (await client.purge_instance_history_by(datetime.min)).instances_deleted == 1
    assert [status.instance_id for status in await client.get_status_all()] == ["open"]


async def refusals(client):
    assert not (await client.read_entity_state(EntityId("counter", "nobody"))).entity_exists
    (refusal,) = await asyncio.gather(client.start_new("waits", "x" * 300), return_exceptions=True)
    assert "256" in str(refusal), repr(refusal)


async def main(server, client):
    try:
        with server.worker(waits):
            await one_life(server, client)
            await lists_and_purges(client)
            await refusals(client)
    finally:
        await _close_session()


if __name__ == "__main__":
    asyncio.run(main(Server(sys.argv[1]), client_of(sys.argv[2])))

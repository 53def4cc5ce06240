"""Serves function_app.py and the library's client to the test host. LineRpc.cs describes the protocol."""

import asyncio
import json
import sys

import azure.durable_functions as df
from function_app import app

FUNCTIONS = {function.get_function_name(): function for function in app.get_functions()}


async def functions():
    return {name: function.get_trigger().type for name, function in FUNCTIONS.items()}


async def invoke(name, trigger):
    handler = FUNCTIONS[name].get_user_function()
    if FUNCTIONS[name].get_trigger().type == "activityTrigger":
        return handler(json.loads(trigger))
    return json.loads(handler(trigger))


async def client(binding, method, arguments):
    durable = df.DurableOrchestrationClient(binding)
    key, name, value = arguments
    match method:
        case "status":
            found = await durable.get_status(key)
            return {"status": found.runtime_status.name, "output": found.output, "customStatus": found.custom_status}
        case "running":
            found = await durable.get_status_by(runtime_status=[df.OrchestrationRuntimeStatus.Running])
            return [instance.instance_id for instance in found]
        case "purge":
            return (await durable.purge_instance_history(key)).instances_deleted
        case "counter":
            return (await durable.read_entity_state(df.EntityId("Counter", key))).entity_state
        case "start":
            await durable.start_new(name, key, value)
        case "raise":
            await durable.raise_event(key, name, value)
        case "signal":
            await durable.signal_entity(df.EntityId("Counter", key), name, value)
        case _:
            await getattr(durable, method)(key, name)


async def answer(number, method, arguments):
    try:
        reply = [number, None, await {"functions": functions, "invoke": invoke, "client": client}[method](*arguments)]
    except Exception as error:
        reply = [number, str(error), None]
    print("reply", json.dumps(reply), flush=True)


async def main():
    print("worker ready", flush=True)
    async with asyncio.TaskGroup() as tasks:
        while line := await asyncio.to_thread(sys.stdin.readline):
            tasks.create_task(answer(*json.loads(line)))


asyncio.run(main())

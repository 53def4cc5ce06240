// Serves functions.mjs and the library's client to the test host. LineRpc.cs describes the protocol.
// The argument is the directory that contains node_modules.

import { createRequire } from "node:module";
import { createInterface } from "node:readline";

import { register } from "./functions.mjs";

const require = createRequire(`${process.argv[2]}/package.json`);
const { app, InvocationContext } = require("@azure/functions");
const registered = new Map();
app.generic = (name, options) => registered.set(name, options);
const df = require("durable-functions");
register(df);

// Like the Node.js worker, passes text that is not JSON as it is.
function decode(text) {
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}

async function client(binding, method, [id, name, value]) {
  const input = df.input.durableClient();
  const context = new InvocationContext({ options: { extraInputs: [input] } });
  context.extraInputs.set(input, JSON.parse(binding));
  const durable = df.getClient(context);
  switch (method) {
    case "status": {
      const { runtimeStatus, output, customStatus } = await durable.getStatus(id);
      return { status: runtimeStatus, output, customStatus };
    }
    case "running":
      return (await durable.getStatusBy({ runtimeStatus: ["Running"] })).map((instance) => instance.instanceId);
    case "purge":
      return (await durable.purgeInstanceHistory(id)).instancesDeleted;
    case "counter":
      return (await durable.readEntityState(new df.EntityId("Counter", id))).entityState;
    case "start":
      return durable.startNew(name, { instanceId: id, input: value });
    case "raise":
      return durable.raiseEvent(id, name, value);
    case "signal":
      return durable.signalEntity(new df.EntityId("Counter", id), name, value);
    default:
      return durable[method](id, name);
  }
}

const methods = {
  functions: () => Object.fromEntries([...registered].map(([name, options]) => [name, options.trigger.type])),
  invoke: (name, trigger) => registered.get(name).handler(decode(trigger), new InvocationContext()),
  client,
};

createInterface({ input: process.stdin }).on("line", async (line) => {
  const [id, method, args] = JSON.parse(line);
  try {
    console.log("reply", JSON.stringify([id, null, await methods[method](...args)]));
  } catch (error) {
    console.log("reply", JSON.stringify([id, error.message ?? String(error), null]));
  }
});
console.log("worker ready");

// The worker of python/replies.py in JavaScript: replies.mjs HOST:PORT RELEASE [ID...]

import { createRequire } from "node:module";

const require = createRequire(`${process.env.OUTLAST_NPM}/package.json`);
const { NoOpLogger, TaskEntity, TaskHubGrpcClient, TaskHubGrpcWorker } = require("@microsoft/durabletask-js");

const [hostAddress, release, ...orders] = process.argv.slice(2);
const options = { hostAddress, logger: new NoOpLogger() };
const worker = new TaskHubGrpcWorker(options);
const steps = { renamed: ["reserve", "bill"], removed: ["charge"], reordered: ["charge", "reserve"], returns: ["reserve"] };

class Counter extends TaskEntity {
  initializeState() {
    return 0;
  }

  add(amount) {
    if (amount < 0) throw new Error("negative amount");
    return (this.state += amount);
  }
}

worker.addNamedEntity("counter", () => new Counter());
worker.addNamedOrchestrator("cart", async function* (context, owner) {
  const items = [];
  for (let item; (item = yield context.waitForExternalEvent("add")) !== "done"; ) items.push(item);
  return [owner, items.sort()];
});
worker.addNamedOrchestrator("order", async function* (context) {
  const change = release === "bad" ? context.instanceId.split("-")[0] : undefined;
  for (const step of steps[change] ?? ["reserve", "charge"]) yield context.callActivity(step, release);
  if (change === "returns" || change === "skips") return "too early";
  if (change === "throws") throw new Error(context.instanceId);
  if (release === "compatible") yield context.callActivity("notify");
  context.setCustomStatus("waiting");
  return yield context.waitForExternalEvent("approval");
});
for (const name of ["reserve", "charge", "notify"]) worker.addNamedActivity(name, () => console.log("activity"));
await worker.start();

const client = new TaskHubGrpcClient(options);
for (const instanceId of orders) await client.scheduleNewOrchestration("order", null, { instanceId });
for (const id of orders) {
  const deadline = Date.now() + 120_000;
  while (!(await client.getOrchestrationState(id, true)).serializedCustomStatus) {
    if (Date.now() > deadline) throw new Error(`${id} never began to wait`);
  }
}
console.log("waiting");

// An orchestration whose first replays have incompatible code, on a hub that holds instances: holding.mjs HOST:PORT

import assert from "node:assert/strict";
import { createRequire } from "node:module";

const require = createRequire(`${process.env.OUTLAST_NPM}/package.json`);
const { NoOpLogger, TaskHubGrpcClient, TaskHubGrpcWorker } = require("@microsoft/durabletask-js");

const options = { hostAddress: process.argv[2], logger: new NoOpLogger() };
const [client, worker] = [new TaskHubGrpcClient(options), new TaskHubGrpcWorker(options)];
const releases = ["good", "renames", "throws", "returns"];
let charges = 0;

worker.addNamedActivity("charge", () => ++charges);
worker.addNamedOrchestrator("order", async function* (context) {
  const release = releases.shift();
  if (release === "throws") throw new Error("this release fails in replay");
  if (release === "returns") return "too early";
  return yield context.callActivity(release === "renames" ? "renamed" : "charge");
});
await worker.start();

const state = await client.waitForOrchestrationCompletion(await client.scheduleNewOrchestration("order"), true, 200);
assert.deepEqual([state.serializedOutput, releases], ["1", []], state.failureDetails?.message);
process.exit(0);

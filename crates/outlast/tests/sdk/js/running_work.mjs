// The worker of running_work.rs: running_work.mjs HOST:PORT HUB_URL. Each line of input lets one `step` finish.

import { createRequire } from "node:module";
import { createInterface } from "node:readline";

import { heartbeat, register } from "../../../../../samples/heartbeat/heartbeat.mjs";

const require = createRequire(`${process.env.OUTLAST_NPM}/package.json`);
const { NoOpLogger, TaskHubGrpcWorker, whenAll, whenAny } = require("@microsoft/durabletask-js");
const { Metadata } = require("@grpc/grpc-js");

const [hostAddress, url] = process.argv.slice(2);
const permits = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
const worker = new TaskHubGrpcWorker({
  hostAddress,
  logger: new NoOpLogger(),
  metadataGenerator: async () => Metadata.fromHttp2Headers({ taskhub: "shop" }),
});

register(worker, { url });
worker.addNamedActivity("step", async (_, tenant) => {
  console.log(`started ${tenant}`);
  await permits.next();
});
worker.addNamedActivity("hang", async (context) => {
  await heartbeat({ url }, context, "alive");
  await new Promise(() => {});
});
worker.addNamedOrchestrator("job", async function* (context, [name, input]) {
  yield context.callActivity(name, input);
});
worker.addNamedOrchestrator("flood", async function* (context, length) {
  yield whenAll(Array.from({ length }, () => context.callSubOrchestrator("job", ["step", "flood"])));
});
worker.addNamedOrchestrator("repack", async function* (context, boxes) {
  const packing = context.callActivity("pack", boxes);
  if ((yield whenAny([packing, context.waitForExternalEvent("again")])) === packing) return packing.getResult();
  context.continueAsNew(2);
});
await worker.start();

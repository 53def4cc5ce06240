// The application under the explorer: order workers at two sites, and a reverse proxy with a path prefix.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import https from "node:https";
import { createRequire } from "node:module";

import { setup } from "./browser.mjs";

const require = createRequire(`${process.env.OUTLAST_NPM}/package.json`);
const { NoOpLogger, TaskEntity, TaskHubGrpcWorker } = require("@microsoft/durabletask-js");

export const bank = { isDown: true };

async function* order(context, input) {
  yield context.callActivity("reserve");
  yield context.callActivity("charge", input === "card");
  return yield context.waitForExternalEvent("packed");
}

async function* nap(context) {
  yield context.createTimer(7_200);
}

class Till extends TaskEntity {
  take(amount) {
    if (amount < 0) throw new Error("negative amount");
    return amount + 1;
  }
}

export async function startWorkers() {
  for (const hostAddress of setup.grpc) {
    const worker = new TaskHubGrpcWorker({ hostAddress, logger: new NoOpLogger() });
    worker.addOrchestrator(order);
    worker.addOrchestrator(nap);
    worker.addNamedEntity("till", () => new Till());
    worker.addNamedActivity("reserve", () => "shelf 4");
    worker.addNamedActivity("charge", (_, needsBank) => {
      if (needsBank && bank.isDown) throw new Error("the bank is down");
    });
    await worker.start();
  }
}

/** Calls the API directly, on the listener that needs no token. */
export async function api(method, path, body) {
  const headers = { "content-type": "application/json", connection: "close" };
  const response = await fetch(`${setup.api}/api/v1/${path}`, { method, headers, body: JSON.stringify(body) });
  const text = await response.text();
  assert.ok(response.ok, `${method} ${path}: ${text}`);
  return text && JSON.parse(text);
}

/** Serves the node's TLS listener under `prefix`, and returns that URL. */
export async function startProxy(prefix) {
  const [cert, key, ca] = ["server.pem", "server.key", "ca.pem"].map((it) => readFileSync(`${setup.certificates}/${it}`));
  const server = https.createServer({ cert, key }, (request, response) => {
    const { url, method, headers } = request;
    if (!url.startsWith(`${prefix}/`)) return response.writeHead(404).end();
    const options = { path: url.slice(prefix.length), method, headers, ca };
    const upstream = https.request(`https://${setup.address}`, options, (answer) => {
      answer.pipe(response.writeHead(answer.statusCode, answer.headers));
    });
    request.pipe(upstream).on("error", () => response.destroy());
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `https://127.0.0.1:${server.address().port}${prefix}`;
}

// A long activity that reports its progress, and stops when its result is no longer wanted.
//
// Before starting a TaskHubGrpcWorker, call register(worker, { url: "http://localhost:4002/api/v1/hubs/default" }).

/** @typedef {{ url: string, token?: string }} Hub */
/** @typedef {{ orchestrationId: string, taskId: number }} ActivityContext */
/** @typedef {{ callActivity(name: string, input?: unknown): unknown }} OrchestrationContext */
/** @typedef {Record<"addNamedOrchestrator" | "addNamedActivity", (name: string, code: any) => unknown>} Worker */

/**
 * Reports that the activity is alive, and returns whether it should stop.
 * @param {Hub} hub
 * @param {ActivityContext} ctx
 * @param {unknown} progress
 * @returns {Promise<boolean>}
 */
export async function heartbeat({ url, token }, ctx, progress) {
  const instance = encodeURIComponent(ctx.orchestrationId);
  try {
    const response = await fetch(`${url}/instances/${instance}/activities/${ctx.taskId}/heartbeat`, {
      method: "POST",
      headers: { "Content-Type": "application/json", ...(token && { Authorization: `Bearer ${token}` }) },
      body: JSON.stringify({ progress }),
      signal: AbortSignal.timeout(5_000),
    });
    if (!response.ok) throw new Error(await response.text());
    return (await response.json()).cancelled;
  } catch (error) {
    // A missed heartbeat is no reason to stop.
    console.error(`heartbeat failed: ${error}`);
    return false;
  }
}

/**
 * @param {Hub} hub
 * @param {ActivityContext} ctx
 * @param {number} boxes
 */
async function pack(hub, ctx, boxes) {
  for (let packed = 0; packed < boxes; packed++) {
    if (await heartbeat(hub, ctx, { packed, of: boxes })) {
      console.log(`stopped packing ${ctx.orchestrationId}`);
      throw new Error("the result is no longer wanted");
    }
    await new Promise((resolve) => setTimeout(resolve, 200)); // Packs one box.
  }
  return boxes;
}

/** @param {ActivityContext} ctx */
function refund(ctx) {
  console.log(`refunded ${ctx.orchestrationId}`);
}

/**
 * @param {OrchestrationContext} ctx
 * @param {number} boxes
 */
async function* order(ctx, boxes) {
  try {
    yield ctx.callActivity("pack", boxes);
  } catch (error) {
    yield ctx.callActivity("refund");
    return `refunded after ${/** @type {{ details: { errorType: string } }} */ (error).details.errorType}`;
  }
  return "packed";
}

/**
 * @param {Worker} worker
 * @param {Hub} hub
 */
export function register(worker, hub) {
  worker.addNamedOrchestrator("order", order);
  worker.addNamedActivity("pack", pack.bind(null, hub));
  worker.addNamedActivity("refund", refund);
}

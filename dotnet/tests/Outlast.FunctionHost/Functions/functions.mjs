// The scenarios' functions for the published JavaScript library.

import { appendFileSync } from "node:fs";

const runsByKey = new Map();
const after = (context, milliseconds) => new Date(context.currentUtcDateTime.getTime() + milliseconds);

function* describe(task) {
  try {
    return `returned ${yield task}`;
  } catch (error) {
    return `caught ${error.message}`;
  }
}

export function register({ app, EntityId, RetryOptions }) {
  app.activity("Increment", { handler: (n) => n + 1 });
  app.activity("Echo", { handler: (text) => text });
  app.activity("Step", {
    handler(text) {
      appendFileSync(process.env.STEP_LOG, `${text.split(" ")[0]}\n`);
      return text === process.env.STEP_HANG ? new Promise(() => {}) : text;
    },
  });
  app.activity("RunJob", {
    handler(job) {
      const run = (runsByKey.get(job.Key) ?? 0) + 1;
      runsByKey.set(job.Key, run);
      if (run <= job.Failures) throw new Error(`run ${run} failed`);
      return run;
    },
  });

  app.entity("Counter", ({ df }) => {
    if (df.operationName === "add") {
      const total = df.getState(() => 0) + df.getInput();
      df.setState(total);
      df.return(total);
    } else if (df.operationName === "delete") {
      df.destructOnExit();
    } else {
      // The library serializes a failure as JSON, which would leave nothing of an Error.
      throw "counter refused";
    }
  });

  app.orchestration("Order", function* ({ df }) {
    let n = yield df.callActivity("Increment", df.getInput());
    yield df.createTimer(after(df, 100));
    df.setCustomStatus("waiting");
    n += yield df.waitForExternalEvent("Approval");
    df.setCustomStatus(null);
    return yield df.callEntity(new EntityId("Counter", df.instanceId), "add", n);
  });

  app.orchestration("Sequence", function* ({ df }) {
    let n = 0;
    while (n < df.getInput()) n = yield df.callActivity("Increment", n);
    return n;
  });

  app.orchestration("Script", function* ({ df }) {
    const results = [];
    for (const step of df.getInput()) {
      df.setCustomStatus(step === "wait" ? "waiting" : "working");
      const [kind, steps] = step.split(":");
      if (kind === "wait") results.push(yield df.waitForExternalEvent("Approval"));
      else if (kind === "child") results.push(yield df.callSubOrchestrator("Script", steps.split(","), `${df.instanceId}-child`));
      else results.push(yield df.callActivity("Step", step));
    }
    return results.join(",");
  });

  app.orchestration("Locked", function* ({ df }) {
    const counter = new EntityId("Counter", df.getInput());
    const lock = yield df.lock(counter, new EntityId("Counter", df.instanceId));
    df.setCustomStatus("waiting");
    const total = yield df.callEntity(counter, "add", yield df.waitForExternalEvent("Approval"));
    lock.release();
    return yield df.callActivity("Increment", total);
  });

  app.orchestration("FanOut", function* ({ df }) {
    return yield df.Task.all(Array.from({ length: df.getInput() }, (_, n) => df.callActivity("Increment", n)));
  });

  app.orchestration("Replay", function* ({ df }) {
    for (let turn = 0; turn < 3; turn++) {
      const text = `at ${df.currentUtcDateTime.getTime()} ${df.newGuid(df.instanceId)} ${"x".repeat(df.getInput())}`;
      if (text !== (yield df.callActivity("Echo", text))) return false;
    }
    return true;
  });

  app.orchestration("Expense", function* ({ df }) {
    df.setCustomStatus("waiting");
    const approval = df.waitForExternalEvent("Approval");
    const timer = df.createTimer(after(df, df.getInput() * 86_400_000));
    if ((yield df.Task.any([approval, timer])) === timer) return -1;
    timer.cancel();
    return approval.result;
  });

  app.orchestration("Retry", function* ({ df }) {
    const job = df.getInput();
    if (job.Runs === 1) return yield df.callActivity("RunJob", job);
    return yield df.callActivityWithRetry("RunJob", new RetryOptions(10, job.Runs), job);
  });

  app.orchestration("Parent", function* ({ df }) {
    return yield* describe(df.callSubOrchestrator("Retry", df.getInput()));
  });

  app.orchestration("Forward", function* ({ df }) {
    const total = yield df.callEntity(new EntityId("Counter", df.instanceId), "add", 10);
    return total + (yield df.callSubOrchestrator("Retry", df.getInput()));
  });

  app.orchestration("Loop", function* ({ df }) {
    const job = df.getInput();
    df.signalEntity(new EntityId("Counter", job.Key), "add", 1);
    const runs = job.Runs % 3 === 1 ? yield df.callActivity("RunJob", job) : 0;
    if (job.Runs > 1) df.continueAsNew({ ...job, Runs: job.Runs - 1 });
    return runs;
  });

  app.orchestration("Call", function* ({ df }) {
    const { Key, Name, Amount } = df.getInput();
    return yield* describe(df.callEntity(new EntityId("Counter", Key), Name, Amount));
  });

  app.orchestration("Fetch", function* ({ df }) {
    return (yield df.callHttp({ method: "GET", url: df.getInput() })).statusCode;
  });
}

//! `OL-3xxx`: work items and the workers that take them.
//!
//! Failures of user code belong to the instance and have no error code.

super::codes! { WORK_CODES
    Error STALE_WORK_ITEM "OL-3001" "work item is no longer assigned to this worker" {
        "A worker completed a work item that was already reassigned or finished, or whose instance was terminated, purged or replaced."
        "The result was ignored. An activity may have run twice; see AT-LEAST-ONCE."
        "Occasional cases need no action. Frequent cases mean that workers lose their connection while working: check their logs, the network and `grpc.keepalive`."
    }
    Error TOKEN_INVALID "OL-3002" "completion token is invalid" {
        "A worker sent a completion token that is missing, malformed or not signed by this task hub. Microsoft's Go SDK does this when orchestration code no longer matches its history; the response and the log include the worker's error. Unsupported SDKs also cause it: Python before 0.2.1, the JavaScript alphas and the Dapr SDKs."
        "The result was ignored and nothing was changed."
        "Use an SDK listed in `docs/guides/sdks.md`. A custom worker must return each work item's token unchanged, to the task hub that issued it."
    }
    Warning WORK_ITEM_TOO_LARGE "OL-3003" "work item is too large" {
        "An instance's history and pending events, or the payloads of an activity or entity, exceed the limit of every connected worker that could run them. The limit is 4 MiB unless the worker, its SDK, the task hub or `work.item_bytes_max` sets another."
        "An instance is marked stuck and loses no data (OL-3009). An entity is marked stuck and calls to it fail (OL-3016), unless only one call is too large. An activity fails with this reason. An operation that produces a single value above the limit fails with `PayloadTooLarge`. Other work is not affected."
        "Raise the workers' gRPC limit (`max_receive_message_length`) and declare it with `outlast hub limit HUB --max-work-item SIZE`, use a worker that streams history in chunks, or use continue-as-new and pass references instead of data. Then run `outlast instance resume ID` or `outlast entity resume ID`. If the activity failed its instance, run `outlast instance rewind ID`."
    }
    Warning REDELIVERED_TOO_OFTEN "OL-3004" "work item exceeded its delivery limit" {
        "The work item was delivered `work.redeliveries_max` times. Each time, the worker disconnected, timed out or returned an invalid response. A disconnect counts only if the item ran alone or in isolation."
        "An instance is marked stuck (OL-3009). An entity is marked stuck and calls to it fail (OL-3016). An activity fails with this reason. Other work is not affected."
        "Check the workers' logs for crashes or memory exhaustion. Then run `outlast instance resume ID` or `outlast entity resume ID`."
    }
    Warning NO_WORKER "OL-3005" "no worker is available for pending work" {
        "No connected worker handles this orchestration or activity name and version. A worker without filters receives the work once and is skipped after it reports the name as unregistered. Python before 1.4.0 must register entities in lower case."
        "The affected instances wait until a matching worker connects. No data is lost."
        "Start a worker that registers the name. Check the spelling and version with `outlast instance show ID`. Remove a misspelt entity with `outlast entity stop ID` and `outlast entity delete ID`."
    }
    Warning TERMINATION_FORCED "OL-3006" "instance was terminated without worker confirmation" {
        "No worker confirmed the termination within `work.termination_wait`."
        "The instance is terminated. Running activities may still finish; their results are ignored."
        "No action is needed. To have terminations confirmed, run a worker for this orchestration."
    }
    Error TURN_TOO_LARGE "OL-3007" "orchestration turn response is too large" {
        "A worker's response for one turn exceeded 16 MiB or 120,000 actions."
        "None of its actions were executed. The orchestration failed with `PayloadTooLarge`, because a replay would produce the same response."
        "Schedule less work per turn, and pass references instead of data."
    }
    Error TURN_INVALID "OL-3008" "worker response is invalid" {
        "A worker's response has a missing field, an unknown action or an invalid name, or an entity batch result is too large. The message gives the reason. Dapr workers use a protocol variant that is not supported."
        "The response was rejected and the work item is redelivered. Entity operations are retried in smaller batches until the offending operation fails alone."
        "For an entity, check its code. Otherwise check the SDK version against docs/guides/sdks.md, and report a bug if it is supported."
    }
    Warning INSTANCE_STUCK "OL-3009" "instance is stuck" {
        "The instance's next turn could not be delivered to any worker. The reason is recorded on the instance."
        "The instance makes no progress but loses no data. Other instances are not affected."
        "List the reasons with `outlast instance list --status stuck`. Fix the cause (usually OL-3003 or OL-3004), then run `outlast instance resume ID`."
    }
    Warning GIVEN_BACK "OL-3010" "workers repeatedly abandon work items" {
        "Workers abandoned orchestrations or activities with this name several times, usually because they reject the version or fail before running the code."
        "Each work item is redelivered with exponential backoff of up to 30 seconds. No data is lost, and other work is not affected."
        "Check the workers' logs. For a version mismatch, start workers with that version, or declare names and versions in the workers' filters."
    }
    Error TOO_MANY_WORKERS "OL-3011" "task hub has too many connected workers" {
        "The task hub already has 10,000 open worker streams, or their filters occupy 128 MiB."
        "The new worker was rejected and will retry. Connected workers are not affected."
        "Check for a worker that leaks streams (`outlast_workers_connected`)."
    }
    Warning WORKER_OF_ANOTHER_APP "OL-3012" "another app owns the task hub" {
        "A worker requested work from a task hub that another app owns. The message names both apps. A worker's app comes from its credential or, without authentication, from the `outlast-app` metadata."
        "The worker receives no work: depending on the hub's policy, it is rejected and retries, or waits on standby. The owner's workers are not affected, and clients of any app can use the hub."
        "If the worker is unrelated, give it its own task hub. If it belongs to the owning app, create a credential with `outlast credential create NAME --role worker --app APP`. To transfer the hub, run `outlast lease handover HUB --app APP`."
    }
    Warning TICKS_GIVEN_UP "OL-3013" "schedule exceeded its catch-up limit" {
        "A schedule with `catch_up` set to `all` missed more than 1,000 ticks, typically during a long outage."
        "The latest 1,000 ticks run. Earlier ticks are skipped, and `outlast schedule show NAME` counts them."
        "Start any required runs with `outlast schedule trigger NAME` or `outlast instance start`."
    }
    Warning ORPHANED_LOCK "OL-3014" "entity lock is orphaned" {
        "An entity is locked by an execution that has finished. This is normal for a moment, and persists only after data was lost or restored."
        "Operations and orchestrations that need the entity wait, and none are lost. Other entities are not affected."
        "Check again with `outlast entity list --locked`. If the lock persists, run `outlast entity unlock ID --holder INSTANCE`."
    }
    Warning DEADLOCK "OL-3015" "orchestrations are deadlocked on entity locks" {
        "A lock holder is waiting, directly or indirectly, on a cycle of orchestrations. Locks are acquired in a fixed order, so this happens only after data was lost or restored."
        "These orchestrations, and all work that needs their entities, wait indefinitely. No data is lost."
        "Terminate one orchestration in the cycle to release its locks: `outlast instance terminate ID`. If they have already finished, see OL-3014."
    }
    Warning ENTITY_STUCK "OL-3016" "entity is stuck" {
        "A batch of the entity's operations could not be delivered to any worker. The reason is recorded on the entity."
        "Calls to the entity fail with `EntityStuck`. Its state and signals are retained. Other entities are not affected."
        "List the reasons with `outlast entity list --stuck`. Fix the cause (usually OL-3003 or OL-3004), then run `outlast entity resume ID`."
    }
    Warning ANSWER_LOST "OL-3017" "worker response could not be matched to a work item" {
        "A response was truncated, malformed or too large, and the part received does not identify its work item."
        "Nothing was changed. A turn or entity batch is redelivered within five minutes. An activity is redelivered when its worker disconnects, or after `work.activity_timeout`."
        "If `outlast instance show ID` still lists a finished activity as pending, restart its worker."
    }
    Warning START_DROPPED "OL-3018" "orchestration start was dropped: the instance id is in use" {
        "An entity operation tried to start an orchestration with the id of an unfinished instance, or of a finished one in a hub whose id reuse policy is `reject`. Or the id of a schedule's run was taken."
        "No instance was started, and the existing one is unchanged. The operation or tick still succeeds and receives no error."
        "No action is needed if the id is meant to prevent duplicates. Otherwise use a unique id for each start."
    }
    Warning EVENTS_WAIT "OL-3020" "lifecycle event feed is not configured yet" {
        "A partition did not respond when the node tried to apply the lifecycle event settings."
        "The node retries every second. Until it succeeds, the partition stores events only if it already did."
        "Run `outlast status` to see why the partition is unavailable."
    }
    Warning EVENT_REFUSED "OL-3021" "webhook receiver rejected a lifecycle event" {
        "The receiver responded with 400, 410, 413, 415 or 422 (an Event Grid handler also with 401 or 403), which are treated as permanent failures."
        "The event becomes a dead letter and delivery continues. Beyond 10,000 dead letters per subscription and partition, the event counts as missed and remains only in the feed."
        "Fix the receiver, list the events with `outlast events dead-letters`, then run `outlast events resend`."
    }
    Error NO_AUTHORITIES "OL-3022" "no trusted CA certificates found" {
        "A webhook uses HTTPS, but the system has no CA certificates with which to verify the receiver."
        "Delivery is retried for `events.retry_for`. No event is sent to an unverified receiver."
        "Install the system CA certificates (`apt-get install ca-certificates`) or point `SSL_CERT_FILE` at a CA bundle, then restart the node."
    }
    Warning SUBSCRIPTION_UNKNOWN "OL-3023" "subscription is not configured on this node" {
        "A partition stores lifecycle events for a subscription, but its leader has no matching `[events.NAME]` section."
        "No events are delivered. Up to `events.keep` events are retained until a node with this subscription becomes leader."
        "Use the same `[events]` settings on all nodes. If the subscription is no longer needed, add it to `events.retired`."
    }
    Warning POST_FAILED "OL-3024" "webhook delivery failed" {
        "A webhook request received no response or a retryable error, or was not sent because the node cannot read its secret. Health shows the cause while the request is being retried."
        "Delivery is retried for `events.retry_for`, after which the events become dead letters. Later events wait behind them."
        "Check the receiver, its certificate, and the subscription's URL and secret. Every node needs the secret's file in `events.secrets_dir`. `outlast events subscriptions` shows the backlog."
    }
    Warning EVENTS_MISSED "OL-3025" "webhook receiver missed lifecycle events" {
        "A subscription fell more than `events.keep` events behind, and the partition discarded undelivered events. The count in the message includes all event types."
        "These events will never be delivered. The instances are not affected."
        "Speed up the receiver, or raise the subscription's `batch` or `events.keep`. Query the instances from that period for the missed changes."
    }
    Error SCHEDULE_UNREADABLE "OL-3026" "schedule is not supported by this node" {
        "The schedule's expression or time zone was accepted by a newer release than the partition leader runs."
        "The schedule is unchanged but does not fire under this leader. Under a newer leader, it resumes according to its catch-up policy."
        "Upgrade this node."
    }
    Warning ACTIVITY_TIMED_OUT "OL-3030" "activity timed out" {
        "An activity exceeded its timeout or its heartbeat timeout twice. These come from `outlast hub limit` or `work.activity_timeout`."
        "The activity fails with this reason. It cannot be interrupted, so it keeps up to two worker slots until it returns or its workers restart."
        "Fix the hang and restart the workers, or raise the timeout with `outlast hub limit HUB --activity NAME` and `--timeout` or `--heartbeat-timeout`. If the activity failed its instance, run `outlast instance rewind ID`."
    }
    Warning CRASH_SUSPECT "OL-3031" "work item is suspected of crashing workers" {
        "Workers disconnected at least three times while they held this work item among others."
        "Suspects run one at a time to find the cause. Healthy ones complete, and one that keeps crashing its worker is given up (OL-3004)."
        "Check the workers' logs for crashes or memory exhaustion, and make sure that workers restart automatically."
    }
    Warning ACTIVITY_LIMITED "OL-3032" "activity waits for its limit" {
        "The activity has reached the concurrency or rate limit that an operator set for its name."
        "It starts when the limit allows. Other activities are not affected."
        "Show or change the limits with `outlast hub limit HUB`."
    }
    Warning INSTANCE_HELD "OL-3040" "instance is held: its code does not match its history" {
        "A worker could not replay the instance, usually after a deployment that changed the orchestration's steps or removed a Dapr patch."
        "Nothing of that turn was recorded. The instance keeps its events, timers and locks, and is retried at least every 30 seconds and when a worker connects."
        "Roll back the workers; held instances then continue automatically. `outlast instance list --status held` lists them, and `outlast instance show ID` gives the SDK's message and the worker."
    }
    Warning NEAR_SIZE_LIMIT "OL-3041" "history or entity state is near the work item limit" {
        "An instance's history and pending events, or an entity's state, fill at least 75% of the largest work item that the task hub's workers accept."
        "At the limit, large events are refused, the instance becomes stuck (OL-3003), and operations that enlarge the entity's state fail."
        "Use continue-as-new or shorten the state. Otherwise raise the workers' gRPC receive limit and declare it with `outlast hub limit HUB --max-work-item SIZE`."
    }
    Warning WORKER_UNRESPONSIVE "OL-3060" "worker is connected but does not respond" {
        "A worker has held an orchestration turn for 30 seconds and responded to nothing. It may be frozen behind a proxy that answers its keepalives, or all of its threads may be blocked."
        "Its turns move to other workers. Until it responds, it gets only one trial item every 30 seconds. Its activities stay with it until it disconnects or they time out."
        "Check the worker's logs, and restart it. If long activities occupy all of its threads, give it more threads or fewer activity slots."
    }
    Warning TICKS_DROPPED "OL-3220" "schedule dropped ticks" {
        "Ticks were delayed beyond the grace period, usually by an outage, and the catch-up policy did not run them all. Or they fell due while the previous run had not ended."
        "Those runs never start. Missed ticks are reported for a day, and overlapped ones until the next run. Triggering or changing the schedule also ends the warning."
        "If a run is needed, start it with `outlast schedule trigger NAME`. To keep every tick, use `outlast schedule update NAME --catch-up all --overlap wait`."
    }
    Warning TICK_BLOCKED "OL-3221" "schedule is blocked by its previous run" {
        "A tick has waited beyond the grace period for the previous run to end."
        "The schedule starts no run until that one has ended."
        "See what the run waits for with `outlast instance show ID`. Let it finish, or terminate it."
    }
    Warning DEAD_LETTERS "OL-3280" "webhook subscription has dead letters" {
        "The receiver rejected lifecycle events, or did not accept them within `events.retry_for`."
        "The receiver lacks these events. They are kept, and this warning lasts until it has accepted them or the subscription is retired."
        "Fix the receiver, then run `outlast events resend SUBSCRIPTION`."
    }
    Error ACTIVITY_NOT_OPEN "OL-3285" "instance has no such open activity" {
        "The activity has finished or was never scheduled, or its instance has ended."
        "Nothing was changed."
        "List the open activities with `outlast instance show ID`."
    }
    Error ACTIVITY_AMBIGUOUS "OL-3286" "several open activities have this name" {
        "A heartbeat or a cancellation gave an activity's name, and the instance runs more than one with that name."
        "Nothing was changed."
        "Give the task ID instead. If the SDK hides it, call each of these activities from a sub-orchestration of its own."
    }
}

//! `OL-3xxx`: work items and the workers that take them.
//!
//! Not here: failures of user code. They belong to the instance and have no code.

super::codes! { WORK_CODES
    Error STALE_WORK_ITEM "OL-3001" "the work item is not this worker's any more" {
        "A worker answered a work item that was meanwhile given to another worker, finished, or belongs to an instance that was terminated, purged or replaced."
        "The answer was ignored; whoever holds the work item now decides. For activities this means that the code may have run twice: see AT-LEAST-ONCE."
        "Nothing, if it is rare. If it is frequent, workers are cut off while they work: look at their logs, the network and `grpc.keepalive`."
    }
    Error TOKEN_INVALID "OL-3002" "the completion token is not one of this task hub's" {
        "A worker answered with a token that is missing, malformed or was not signed by this task hub. Workers of Microsoft's Go SDK do so where the code of an orchestration no longer fits its history; what they say of it is in the refusal and in the log. So do SDKs that are too old (Python before 0.2.1, the alphas for JavaScript) and those of Dapr, whose dialect is not spoken here."
        "The answer was ignored and nothing was changed."
        "Use an SDK that `docs/guides/sdks.md` names. A worker of your own must answer with the token exactly as it came with the work item, to the task hub that it came from."
    }
    Warning WORK_ITEM_TOO_LARGE "OL-3003" "a work item is too large" {
        "The history and inbox of an instance, or the values of an activity or an entity, make a work item of more than `work.item_bytes_max`, which workers do not accept. The published ones take 4 MiB unless they are told otherwise."
        "An instance is held as stuck, and nothing of it is lost (OL-3009). So is an entity, but calls of it fail (OL-3016). An activity is failed with this reason. Others are not affected."
        "Let the workers accept more (`max_receive_message_length` of their gRPC channel) and raise `work.item_bytes_max`; or let the orchestration use continue-as-new and pass references instead of data. A worker that asks for history in chunks can take an instance as it is. Then `outlast instance resume ID`, or `outlast entity resume ID`; an instance that has failed by its activity goes on with `outlast instance rewind ID`."
    }
    Warning REDELIVERED_TOO_OFTEN "OL-3004" "a work item failed with too many workers" {
        "Each worker that took the work item went away, took too long or gave an answer that cannot be used, `work.redeliveries_max` times."
        "An instance is held as stuck (OL-3009). So is an entity, and calls of it fail (OL-3016). An activity is failed with this reason. Others are not affected."
        "Look at the workers' logs for what stops them (memory, a crash in the code that it runs), then `outlast instance resume ID`, or `outlast entity resume ID`."
    }
    Warning NO_WORKER "OL-3005" "work waits for a worker" {
        "No connected worker takes orchestrations or activities of this name and version. One that names none when it connects is handed the work once, and has then said that it has not registered it. Python before 1.4.0 must register entities in lower case."
        "Their instances make no progress; nothing is lost, and they go on when such a worker connects."
        "Start a worker that has the name registered. Compare spelling and version with `outlast instance show ID`."
    }
    Warning TERMINATION_FORCED "OL-3006" "an instance was ended without its worker" {
        "A terminated instance waited longer than `work.termination_wait` for its worker to confirm."
        "The instance has ended as terminated. Activities that were running may still finish; their results are ignored."
        "Nothing. Start a worker for this name if terminations shall be confirmed."
    }
    Error TURN_TOO_LARGE "OL-3007" "a turn's answer is too large" {
        "A worker answered one turn with more than 16 MiB or more than 20,000 actions."
        "Nothing that it asked for is done. The orchestration has failed with `PayloadTooLarge`, since the same code would give the same answer again."
        "Let the orchestration schedule less in one step, and pass references instead of data."
    }
    Error TURN_INVALID "OL-3008" "a worker's answer cannot be used" {
        "A worker's answer lacks a field, has an action that this version does not know, or names things in a form that is not allowed; or the outcome of an entity's batch is too large. The message says which. Workers of Dapr speak a dialect that is not known here."
        "The answer was not accepted and the work item is handed out again; an entity's operations in shorter batches, until one is left to fail alone."
        "For an entity, look at its code. Otherwise compare the SDK's version with the supported ones in the documentation; if it is one of them, this is a defect to report."
    }
    Warning INSTANCE_STUCK "OL-3009" "an instance is stuck" {
        "A turn of the instance could not be given to any worker. The instance carries the reason."
        "The instance is held and makes no progress; nothing of it is lost. Others are not affected."
        "`outlast instance list --status stuck` names them with their reasons. Remove the reason (OL-3003 and OL-3004 are the usual ones), then `outlast instance resume ID`."
    }
    Warning GIVEN_BACK "OL-3010" "workers give work back" {
        "Workers took orchestrations or activities of this name and gave them back undone, several times: most often they reject the version, or their code stops before it begins."
        "Each is handed out again, after a wait that doubles to 30 seconds; nothing is lost, and others are not affected."
        "Look at the workers' logs. Where it is the version, start workers of that version, or let workers state names and versions in their filters."
    }
    Error TOO_MANY_WORKERS "OL-3011" "too many workers are connected" {
        "A worker asked for work, and 10,000 streams of this task hub are open already, or their filters take 128 MiB."
        "The worker was refused and tries again; those that are connected are not affected."
        "Look for a worker that opens streams without end (`outlast_workers_connected`)."
    }
    Warning WORKER_OF_ANOTHER_APP "OL-3012" "another app owns the task hub" {
        "A worker asked for the work of a task hub that another app owns. The message names the hub's owner and the worker's app, which its credential says; where nothing has to be proved, the metadata `outlast-app` does."
        "It gets no work: it was refused and tries again, or stands by, as the hub's policy says. The owner's workers are not affected, and clients of any app may use the hub."
        "If the program is in the wrong place, give it a task hub of its own. If it belongs to the app, let its credential say so: `outlast credential create NAME --role worker --app APP`. If the hub is to be another app's: `outlast lease handover HUB --app APP`."
    }
    Warning TICKS_GIVEN_UP "OL-3013" "a schedule had missed more ticks than are made up for" {
        "A schedule runs all ticks that were missed (`catch_up` is `all`), and more than 1,000 were: the server was off for long."
        "The last 1,000 are run. Those before are passed over, and counted as skipped by `outlast schedule show NAME`."
        "Start by hand what must not be left out: `outlast schedule trigger NAME`, or `outlast instance start`."
    }
    Warning ORPHANED_LOCK "OL-3014" "an entity is locked by an execution that is over" {
        "A lock was found whose holder has ended. For a moment that is so of every lock; one stays only where data were lost or restored."
        "Operations and orchestrations that want the entity wait; nothing of them is lost. Other entities are not affected."
        "Look again with `outlast entity list --locked`. If it stays, let a client clean the entity storage with orphaned locks released (`CleanEntityStorage`, `releaseOrphanedLocks`)."
    }
    Warning DEADLOCK "OL-3015" "orchestrations wait for each other's locks" {
        "A lock was found whose holder waits, directly or through others, for orchestrations that wait for each other. Locks are taken in one order, so this comes about only where data were lost or restored."
        "None of them goes on by itself, and whatever wants their entities waits; nothing is lost."
        "Terminate one of those that wait for each other, which gives its locks back: `outlast instance terminate ID`. If they have ended already, see OL-3014."
    }
    Warning ENTITY_STUCK "OL-3016" "an entity is stuck" {
        "A batch of the entity's operations could not be given to any worker. The entity carries the reason."
        "The entity is held: calls of it fail with `EntityStuck`, its state and its signals are kept. Others are not affected."
        "`outlast entity list --stuck` names them with their reasons. Remove the reason (OL-3003 and OL-3004 are the usual ones), then `outlast entity resume ID`."
    }
    Warning ANSWER_LOST "OL-3017" "a worker's answer is lost" {
        "An answer broke off, was malformed or too large, and what came of it does not say which work item it is for."
        "Nothing was changed. A turn or a batch is handed out again within five minutes; an activity when its worker goes away, or after `work.activity_timeout`."
        "If `outlast instance show ID` goes on waiting for an activity that has ended, restart its worker."
    }
    Warning START_DROPPED "OL-3018" "an entity or a schedule has started nothing: the id is in use" {
        "An entity's operation or a schedule's tick was to start an orchestration under an id that an instance has."
        "That instance is as it was, and no other was started. The operation or the tick counts as done, and does not hear of it."
        "Nothing, if the id is there to keep a second one from starting. Otherwise give each start an id of its own; or set `hubs.id_reuse_policy` to `replace_finished`, so that an entity's start replaces an instance that has ended."
    }
    Warning EVENTS_WAIT "OL-3020" "lifecycle events are not configured yet" {
        "A partition did not answer when its feed of lifecycle events was to be set up as the settings say."
        "Nothing was changed; it is tried again every second. Events of this partition are not kept until then, unless they were before."
        "Look at why the partition does not answer (`outlast status`)."
    }
    Warning EVENT_REFUSED "OL-3021" "a receiver refuses lifecycle events" {
        "A receiver answered 400, 410, 413 or 422 to an event: it will not take it, however often it is sent."
        "The event is kept as a letter, and the next one is sent. A subscription has at most 10,000 letters in a partition: beyond that the event counts as missed, and is only in the feed."
        "Look at the receiver, then send it again: `outlast events dead`, `outlast events resend`."
    }
    Error NO_AUTHORITIES "OL-3022" "no certificates of authorities were found" {
        "Lifecycle events are to be posted by https, and this system names no authority that receivers' certificates could come from."
        "Events wait, and are posted again and again for `events.retry_for`; none is sent to somebody who could not be recognised."
        "Install the system's certificates (`apt-get install ca-certificates`), or name a file with them in `SSL_CERT_FILE`, and start the node again."
    }
    Warning SUBSCRIPTION_UNKNOWN "OL-3023" "this node does not know a subscription" {
        "A partition keeps lifecycle events for a subscription, and the settings of the node that leads it have no `[events.NAME]` of that name."
        "Nothing is sent to it and nothing is forgotten: its events wait, up to `events.keep`, for a leader that knows it."
        "Give all nodes the same `[events]`. If the subscription is over, name it in `events.retired`."
    }
    Warning POST_FAILED "OL-3024" "lifecycle events do not reach their receiver" {
        "A post of lifecycle events got no answer, or one that neither takes nor refuses them. The message says why; it is written when posts begin to fail, and when the reason changes."
        "Nothing is lost: they are posted again for `events.retry_for`, and kept as letters after that. Later events wait behind them."
        "Look at the receiver, its certificate and the subscription's `url` and `secret`. `outlast events subscriptions` shows how many wait."
    }
    Warning EVENTS_MISSED "OL-3025" "a receiver has missed lifecycle events" {
        "A subscription was further behind than `events.keep`, and the partition has forgotten events that were not posted to it. The message says how many, of all types."
        "The receiver never gets these. The instances themselves are as they were."
        "Let the receiver answer sooner, raise the subscription's `batch` or `events.keep`, and have it look at the instances of that time."
    }
    Error SCHEDULE_UNREADABLE "OL-3026" "this node cannot read a schedule" {
        "A schedule's expression or time zone was accepted by a later version than that of the node that leads its partition."
        "It does not tick under this leader. Nothing of it is changed: under one that can read it, it goes on as its catch-up says."
        "Upgrade this node."
    }
}

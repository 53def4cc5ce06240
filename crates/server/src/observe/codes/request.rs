//! `OL-2xxx`: a request was refused, and nothing changed.
//!
//! These are normal answers, the same on HTTP and gRPC; they are not logged as errors.

super::codes! { REQUEST_CODES
    Error HUB_NOT_FOUND "OL-2001" "there is no such task hub" {
        "The request names a task hub that does not exist, and `hubs.create_on_use` is not set."
        "Nothing was changed."
        "Check the name (`outlast hub list`), or create the hub: `outlast hub create NAME`. SDKs send it as metadata `taskhub`; without it the hub is `default`."
    }
    Error HUB_DELETED "OL-2002" "the task hub is deleted" {
        "The task hub was deleted. It can be brought back until it is removed for good, which nobody should do for 7 days."
        "Nothing was changed. Its state is kept but not used: no instance in it makes progress."
        "Bring it back with `outlast hub undelete NAME`, use another name, or remove it for good with `outlast hub remove NAME`."
    }
    Error HUB_NAME_INVALID "OL-2003" "this cannot be a task hub's name" {
        "A task hub's name has 1 to 64 letters, digits, `-` or `_`, and begins with a letter."
        "Nothing was changed."
        "Choose another name."
    }
    Error HUB_EXISTS "OL-2004" "a task hub of this name exists" {
        "A task hub was to be created under a name that is taken."
        "Nothing was changed."
        "Use the hub as it is, or choose another name. A deleted hub keeps its name until it is removed."
    }
    Error HUB_NOT_DELETED "OL-2005" "the task hub is not deleted" {
        "A final removal or an undelete was asked for a task hub that is in use."
        "Nothing was changed."
        "Delete it first (`outlast hub delete NAME`); that can be undone for 7 days."
    }
    Error CONFIRMATION_MISSING "OL-2006" "the name was not confirmed" {
        "A final removal needs the hub's name once more, in the parameter `confirm`, and it was missing or another one."
        "Nothing was changed."
        "Repeat the request with `confirm=NAME` if the state of this hub shall be gone for ever."
    }
    Error INSTANCE_NOT_FOUND "OL-2010" "there is no such instance" {
        "The task hub has no instance of this id. Ids are case-sensitive."
        "Nothing was changed."
        "Check id and hub (`outlast instance list`). Purged instances are gone."
    }
    Error INSTANCE_EXISTS "OL-2011" "an instance of this id exists" {
        "An instance was to be started under an id that is taken, and the call does not allow to replace it."
        "Nothing was changed; the existing instance goes on."
        "Choose another id, or name the statuses in which it may be replaced. If this was a retry of your own call, the first one has succeeded."
    }
    Error ID_INVALID "OL-2012" "this cannot be an instance's id" {
        "An id has 1 to 100 characters (at most 400 bytes) without control characters."
        "Nothing was changed."
        "Choose another id."
    }
    Error INSTANCE_RUNNING "OL-2013" "the instance has not finished" {
        "Only a finished instance can be purged, or restarted under its own id."
        "Nothing was changed; the instance goes on."
        "Terminate it first (`outlast instance terminate ID`), or wait until it has finished."
    }
    Error NAME_INVALID "OL-2014" "this cannot be a name" {
        "The name of an orchestration or an event, or a version, has 1 to 1,024 bytes without control characters."
        "Nothing was changed."
        "Choose another name."
    }
    Error TAGS_INVALID "OL-2015" "these tags cannot be kept" {
        "An instance has at most 64 tags; keys and values are at most 1,024 bytes each."
        "Nothing was changed."
        "Send fewer or shorter tags; large data belongs into the input."
    }
    Error TEXT_RESERVED "OL-2016" "a text has a form that is kept for the server" {
        "A name holds the character U+10FFFF, or a reason, a status or a failure holds it and behind it 72 digits: this is how the server names large values that it holds apart."
        "Nothing was changed."
        "Leave the character out. In inputs, results and event data it is allowed."
    }
    Error PAYLOAD_TOO_LARGE "OL-2020" "a value or message is too large" {
        "One value (an input, a result, an event's data, an entity's state) is at most 10 MiB, a custom status or a reason 1 MiB (that of a suspension or a rewind 1,024 bytes), one turn's answer at most 16 MiB, one HTTP body at most `http.body_bytes_max`, one gRPC message at most `grpc.message_bytes_max`."
        "Nothing was changed."
        "Send a reference to the data instead of the data."
    }
    Error BODY_INVALID "OL-2021" "the body cannot be read" {
        "The request's body is not JSON, has a field that does not exist, lacks one, or has one of the wrong type; or a gRPC call's body is not one whole message of its kind. The message says where."
        "Nothing was changed."
        "Compare the body with the description at /api/v1/openapi.json, or for gRPC with the protobuf files."
    }
    Error CONTENT_TYPE "OL-2022" "the body's type is not supported" {
        "A body must be sent as `Content-Type: application/json`, and not compressed. A gRPC message must not be compressed either."
        "Nothing was changed."
        "Set the header; with curl: `-H 'Content-Type: application/json'`. For gRPC, turn off the channel's compression."
    }
    Error PARAMETER_INVALID "OL-2023" "a parameter cannot be used" {
        "A query parameter or header is unknown, cannot be read, or is outside its range. The message names it."
        "Nothing was changed."
        "Correct it; parameters are described at /api/v1/openapi.json."
    }
    Error ROUTE_NOT_FOUND "OL-2024" "there is nothing at this path" {
        "The HTTP API has no resource at the requested path."
        "Nothing was changed."
        "Look at /api/v1/openapi.json for what there is. An id in a path must be percent-encoded: `/` is `%2F`."
    }
    Error METHOD_NOT_ALLOWED "OL-2025" "this method is not allowed here" {
        "The resource exists, but not with this HTTP method. The header `Allow` lists what it has."
        "Nothing was changed."
        "Use one of the methods in `Allow`."
    }
    Error HOST_NOT_ALLOWED "OL-2026" "the request was addressed to an unknown host" {
        "The `Host` header names neither a loopback address, an address the node listens on, nor one of `http.hosts_allowed`."
        "Nothing was changed. The check keeps web pages in a browser on this machine from talking to the node under a name of their own."
        "Use http://localhost:4002, or add the name to `http.hosts_allowed`."
    }
    Error DENIED "OL-2027" "this is not allowed" {
        "The caller may not do this to this resource."
        "Nothing was changed."
        "Ask whoever administers the task hub for the role that the message names."
    }
    Error INBOX_FULL "OL-2028" "the instance has too many waiting events" {
        "The instance has 100,000 events that it has not taken yet; more are refused so that it stays workable. Those that orchestrations send count too, but are never refused."
        "The event was not kept. Earlier ones are."
        "Look why the instance does not take its events: suspended, stuck, or without a worker (`outlast instance show ID`). Then send the event again, with a new `Idempotency-Key` if it had one."
    }
    Error CURSOR_INVALID "OL-2029" "the cursor cannot be used" {
        "A list was to be continued with a cursor that this node did not give for this list."
        "Nothing was changed."
        "Begin the list again without a cursor, and give cursors back unchanged, with the same filter."
    }
    Error UNSUPPORTED "OL-2030" "this is not supported yet" {
        "The call belongs to the protocol but this version has no implementation of it."
        "Nothing was changed."
        "Look at the release notes for the version that brings it."
    }
    Error IDEMPOTENCY_KEY_INVALID "OL-2031" "the idempotency key cannot be used" {
        "An `Idempotency-Key` has 1 to 128 printable ASCII characters and belongs to one request for one instance id. A repeat gets the first answer, also a refusal."
        "Nothing was changed."
        "Send a fresh random key with each new request, and the same key with its retries. It is remembered for 10 minutes."
    }
    Error METADATA_INVALID "OL-2032" "metadata of the call cannot be used" {
        "A metadata entry or field of a gRPC call is missing, cannot be read or is outside its range. The message names it."
        "Nothing was changed."
        "Compare the call with the SDK's documentation; a published SDK that meets this is a defect to report."
    }
    Error ORIGIN_NOT_ALLOWED "OL-2033" "the request comes from another web page" {
        "The request carries an `Origin` that is not this node itself: a browser sent it on behalf of a web page."
        "Nothing was changed. The check keeps web pages from acting on a node that only this machine can reach."
        "Call the API from a program, or from a page that this node serves."
    }
    Error MESSAGE_MISSING "OL-2034" "a call's message did not come" {
        "A gRPC call was begun, and for 30 seconds nothing more of its message came."
        "The call was ended. Nothing was changed."
        "Make it again. If it happens often, look at what is between the caller and the node: a proxy that holds back what it is given."
    }
    Error INSTANCE_FINISHED "OL-2040" "the instance has finished" {
        "The call acts on an instance that goes on, and this one has completed, failed or been terminated."
        "Nothing was changed."
        "Look at its end (`outlast instance show ID`). Start a new instance if there is more to do."
    }
    Error INSTANCE_NOT_FAILED "OL-2041" "the instance has not failed" {
        "Only a failed instance can be rewound."
        "Nothing was changed."
        "Look at its status (`outlast instance show ID`)."
    }
    Error REWIND_IMPOSSIBLE "OL-2042" "the instance cannot be rewound" {
        "The orchestration failed in a turn in which it held locks on entities, which have been given to others; or while it waited for an entity, which would do the operation twice; or its history has more than 16 MiB; or more than 32 MiB would be written for its children, each with a copy of the reason."
        "Nothing was changed; the instance stays failed."
        "Restart it (`outlast instance restart ID`): it begins again with its input, and every step runs again."
    }
    Error ENTITY_NOT_FOUND "OL-2043" "there is no such entity" {
        "The task hub has no entity of this id: an entity without a state, a lock or anything waiting does not exist. Names are kept in lower case, keys are case-sensitive."
        "Nothing was changed."
        "Check id and hub (`outlast entity list`). The id of an entity has the form `@name@key`."
    }
    Error MAILBOX_FULL "OL-2044" "the entity has too many waiting operations" {
        "The entity has 100,000 operations in its mailbox; more are refused so that it stays workable."
        "The operation was not kept. Earlier ones are."
        "Look why the entity does not take them: stuck, locked, or without a worker (`outlast entity show ID`). Then signal it again, with a new `Idempotency-Key` if it had one."
    }
    Error EVENTS_OFF "OL-2050" "the task hub keeps no lifecycle events" {
        "Lifecycle events were asked for, and the settings name no subscription to this task hub's events and do not ask to keep them."
        "Nothing was changed."
        "Name the hub in `events.hubs`, or add a subscription (`[events.NAME]`), and start the node again. Events are kept from then on."
    }
    Error EVENTS_GONE "OL-2051" "events after this place are gone" {
        "A feed was to be continued at a place behind which events have gone meanwhile, because more than `events.keep` came after them, or because the task hub was removed and made again."
        "Nothing was changed. The events between this place and the oldest one kept cannot be read any more."
        "Begin again without `after`, and look at the instances themselves for what was missed. Read more often, or keep more."
    }
    Error SUBSCRIPTION_NOT_FOUND "OL-2052" "there is no such subscription" {
        "The settings have no subscription of this name to this task hub's lifecycle events."
        "Nothing was changed."
        "Look at `outlast events subscriptions` for those there are."
    }
    Error SCHEDULE_NOT_FOUND "OL-2053" "there is no such schedule" {
        "The task hub has no schedule of this name."
        "Nothing was changed."
        "Look at `outlast schedule list`."
    }
    Error SCHEDULE_EXISTS "OL-2054" "a schedule of this name exists" {
        "A schedule was to be created under a name that is taken."
        "Nothing was changed; the existing schedule goes on."
        "Choose another name, or change the one there is: `outlast schedule update NAME`."
    }
    Error SCHEDULE_INVALID "OL-2055" "this cannot be a schedule" {
        "A schedule has a name of 1 to 64 letters, digits, `-`, `_` or `.`, and either a cron expression of five fields (with an IANA time zone) or an interval of at least a second, and it has a tick to come. The message says what is wrong."
        "Nothing was changed."
        "Correct it; docs/guides/schedules.md has examples."
    }
    Error SCHEDULES_FULL "OL-2056" "there are too many schedules" {
        "A partition keeps at most 10,000 schedules; the name of a schedule picks its partition."
        "Nothing was changed."
        "Delete schedules that are over (`outlast schedule list`), or start what belongs together from one orchestration."
    }
    Error NODE_NOT_FOUND "OL-2060" "there is no such node" {
        "No node of the cluster has this number or name. One that was removed has neither."
        "Nothing was changed."
        "Look at the nodes: `outlast node list`."
    }
    Error NODE_IN_USE "OL-2061" "the node is not empty yet" {
        "A node was to be removed, but replicas are placed on it, or a partition may still count on one that was there, or writes are queued on it, or it does not say whether any are. The message says which."
        "Nothing was changed."
        "`outlast node decommission NODE` drains it, waits until nothing needs it, and removes it. A partition that nobody leads cannot say whether it needs the node: mend that first. With `--force` a node is removed although it does not answer, or writes are queued on it: if it is gone, they are lost, or else `outlast node queued` shows them there."
    }
    Error NODE_CANNOT_DRAIN "OL-2062" "the node is needed" {
        "A node was to be drained, but for some of its replicas there is no other node, or none that lets them survive what they are to. The message names the first of them."
        "Nothing was changed; the node goes on as before."
        "Add a node, resume one that is draining, or want fewer replicas (`outlast hub replicate`). With `outlast node drain NODE --force` it is drained all the same; what has nowhere to go stays on it, and until that has left it cannot be decommissioned."
    }
    Error HUB_NOT_PLACEABLE "OL-2063" "the task hub cannot be placed" {
        "There are not the nodes that the task hub's replicas need. The message counts those that are left and says why others are not."
        "Nothing was changed; no such hub was created."
        "Add nodes, or ask for less: a smaller loss to survive (`--survive`), or fewer replicas (`--replicas`). If one domain is enough, say so with `--accept-one-domain`. Where descriptors are lacking, ask for fewer partitions or raise `ulimit -Hn`."
    }
    Error PARTITION_NOT_FOUND "OL-2064" "there is no such partition" {
        "The task hub has no partition of this number. They are counted from 0."
        "Nothing was changed."
        "Look at its partitions: `outlast partition list HUB`."
    }
    Error LEASE_CANNOT_MOVE "OL-2065" "the task hub does not change its site" {
        "A task hub was to go to another site, and something speaks against it; the message says what: no node is there, none answers, no partition has a replica there, it is there already, or another move is under way."
        "Nothing was changed; the owner goes on."
        "Look with `outlast lease show HUB` and `outlast node list -o wide`. `--dry-run` says the same without trying; `--force` moves it all the same, but not to a site that is drained or has no nodes."
    }
    Error LEASE_WENT_BACK "OL-2066" "the task hub did not arrive" {
        "A task hub was on its way to another site and was given up, took too long, or was sent elsewhere meanwhile."
        "It has an owner, which the message names. Work of the site that it did not arrive at does not count; activities that ran may run again."
        "Look with `outlast lease history HUB`. It takes too long where partitions have no majority: `outlast status`."
    }
    Error SINGLETON_HELD "OL-2067" "somebody else holds the singleton" {
        "A program wanted to hold a singleton, and another one holds it; the message says who and until when."
        "Nothing was changed."
        "Ask again when its time is over, or when the other lets it go."
    }
    Error SINGLETON_FREE "OL-2068" "nobody holds the singleton" {
        "It was asked who holds a singleton, and nobody does: nobody ever did, it was let go, or its time is over."
        "Nothing was changed."
        "Hold it with `outlast singleton hold NAME --by WHO --for SECONDS`."
    }
    Error LEADER_STAYS "OL-2069" "the partition's leader does not move" {
        "Another node was to lead a partition, and cannot: it has no replica, is draining or silent, is not at the site that owns the task hub, or does not take over soon because it lacks too much of the log. The message says which."
        "Nothing was changed; the leader goes on."
        "`outlast partition show HUB PARTITION` says which nodes have a replica, `outlast node list` how they are. A replica that was just made needs a moment to catch up."
    }
    Error NOT_AUTHENTICATED "OL-2070" "it is not known who calls" {
        "The address asks for a proof, and the call had none, or one that is not good: a token that was revoked, mistyped or whose time is over, or a certificate with a name that no credential has."
        "Nothing was changed."
        "Send `authorization: Bearer TOKEN`; the command line takes it from OUTLAST_TOKEN or `--token-file`. `outlast credential create` makes one."
    }
    Error CREDENTIAL_NOT_FOUND "OL-2071" "there is no such credential" {
        "No credential has this name; it may have been revoked before."
        "Nothing was changed."
        "Look at those there are: `outlast credential list`."
    }
    Error CREDENTIAL_EXISTS "OL-2072" "a credential of this name exists" {
        "A credential was to be created under a name that is taken."
        "Nothing was changed; the existing credential goes on."
        "Choose another name. To change a token, create another credential with the `--app` that `outlast credential list` shows for this one, use it, then revoke this one."
    }
    Error CREDENTIAL_INVALID "OL-2073" "this cannot be a credential" {
        "A credential has a name of 1 to 64 letters, digits, `-`, `_` or `.`, at least one role, and at most 64 task hubs; there are at most 1,000."
        "Nothing was changed."
        "Correct it, or revoke credentials that nobody uses."
    }
    Error AUDIT_CHANGED "OL-2074" "the audit log was changed" {
        "A deed does not follow the one before, is another than it was, or the log ends before its end. The message says where it shows first."
        "Nothing was changed now. Somebody has written to the catalog's files past Outlast, or has put an older copy in their place."
        "Keep the data directories of all nodes as they are, and compare them: each has the log. Backups show when it happened."
    }
    Error NOTHING_TO_APPROVE "OL-2078" "there is no way back to approve" {
        "A task hub was to be let back to the site that it prefers. Nothing has been proposed, since some other gate is closed or its policy does not ask for an approval, or the proposal is older than a day."
        "Nothing was changed; the owner goes on."
        "`outlast lease show HUB` says whether something waits for approval. To move it now: `outlast lease handover HUB --to SITE`."
    }
    Error CLUSTER_LOCKED "OL-2080" "the cluster is changed only by plans" {
        "A task hub or a node was to be changed directly, and the cluster is locked: what it should be stands in a file, and changes come from there."
        "Nothing was changed."
        "Change the file, look with `outlast cluster apply FILE`, and carry out what it says with `--plan`. In an emergency a recovery-admin can `outlast cluster break-lock --reason WHY`."
    }
    Error PLAN_OUTDATED "OL-2081" "the plan is not good any more" {
        "Since the plan was made something has changed in the cluster or in the file, or no such plan was made."
        "Nothing was changed."
        "Make a new one with `outlast cluster apply FILE`, look at it again, and carry that out."
    }
    Error SPECIFICATION_CONTRADICTED "OL-2082" "the cluster cannot become as it is wanted" {
        "The file wants something of a task hub that it keeps for all its life: its partitions or its mode."
        "Nothing was changed."
        "Write what it has, or nothing; or create another task hub."
    }
    Error APPROVAL_MISSING "OL-2083" "a second person has to approve this" {
        "What was to be done cannot be undone, and the cluster wants two people for that. The other one is asked from now on, for 15 minutes."
        "Nothing was changed."
        "Another recovery-admin looks with `outlast approval list` and approves with `outlast approval give NUMBER`. Then give the same command again. If it is not listed, too many wait: ask again when some are over."
    }
    Error APPROVAL_IMPOSSIBLE "OL-2084" "this cannot be approved" {
        "Nothing waits under this number, its time is over, or it was asked for by the same person who would approve it."
        "Nothing was changed."
        "Look with `outlast approval list`. Two people need two credentials: `outlast credential create`."
    }
    Error NODES_OLDER "OL-2085" "some nodes are too old for this" {
        "The request needs what only later versions of the program know, and some node runs an older one, or is away and may."
        "Nothing was changed. Everything else goes on: versions next to each other work together."
        "Bring all nodes to the same version and wait until `outlast node list` shows none as silent."
    }
    Error REPLICAS_STAY "OL-2086" "the partition's replicas stay where they are" {
        "A partition was to get a replica on a node, or a new one in the place of one, and something speaks against it: the message says what."
        "Nothing was changed."
        "`outlast partition show HUB PARTITION` says where its replicas are and which of them vote, `outlast node list` how the nodes are. While replicas change, wait until those that are to be there vote."
    }
    Error QUEUED_NOT_FOUND "OL-2087" "no such write is queued" {
        "The write was dropped or has ended meanwhile, or another node has queued it: each counts its own."
        "Nothing was changed."
        "List what this node has with `outlast node queued list`; name another one with `--server URL`."
    }
    Error PLACEMENT_POLICY_REFUSED "OL-2088" "the task hub cannot be placed as it is wanted" {
        "A task hub was to be only in some fault domains, never in some, or led in one; or to have another number of replicas, or survive another loss. A domain is no path or has no node, too few nodes would be left, or a partition would survive less. The message says which."
        "Nothing was changed."
        "`outlast node list` shows the domains. Correct the name or add nodes. `outlast hub place` and `outlast hub replicate` take `--force`: then what has nowhere to go stays until there is a node for it."
    }
    Error REPORT_REFUSED "OL-2089" "the report of health was not taken" {
        "A name, the description or the time of a report is not allowed, a later report has come before it, or the cluster keeps as many as it may. The message says which."
        "What was reported before still holds."
        "Correct it and report again. `outlast health withdraw` makes room, and lets a source count from the start."
    }
    Error REPORT_NOT_FOUND "OL-2090" "there is no such subject or report" {
        "A report of health names something that the cluster does not have, or one was to be withdrawn that is not there."
        "Nothing was changed."
        "`outlast health show -o wide` lists every subject, with source and property of each report."
    }
    Error SCHEDULE_CHANGED "OL-2091" "the schedule was changed meanwhile" {
        "An update was meant for a `generation` of the schedule that is no longer the current one."
        "Nothing was changed; what the other caller did stays."
        "Read the schedule again, and repeat the update with the generation that it has now."
    }
    Error IDEMPOTENCY_KEY_REUSED "OL-2092" "the idempotency key belongs to another request" {
        "A start, event or signal came with the key of an earlier one, but with another name or input; or a schedule with other settings."
        "This one was not carried out. The earlier one stands as it was answered."
        "If this is a new request, give it a new key. If it is a retry, send exactly what was sent the first time."
    }
}

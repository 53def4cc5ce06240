//! `OL-2xxx`: a request was refused, and nothing changed.
//!
//! These are normal responses, identical on HTTP and gRPC, and are not logged as errors.

super::codes! { REQUEST_CODES
    Error HUB_NOT_FOUND "OL-2001" "task hub not found" {
        "The request names a task hub that does not exist, and `hubs.create_on_use` is not set."
        "Nothing was changed."
        "Check the name with `outlast hub list`, or create the hub with `outlast hub create NAME`. SDKs send the name in the `taskhub` metadata; without it, the hub is `default`."
    }
    Error HUB_DELETED "OL-2002" "task hub is deleted" {
        "The task hub was deleted. It can be undeleted until it is permanently removed; allow 7 days before removing it."
        "Nothing was changed. The hub's state is retained, but its instances make no progress."
        "Restore it with `outlast hub undelete NAME`, use another name, or remove it permanently with `outlast hub remove NAME`."
    }
    Error HUB_NAME_INVALID "OL-2003" "task hub name is invalid" {
        "A task hub name must have 1 to 64 letters, digits, `-` or `_`, and begin with a letter."
        "Nothing was changed."
        "Choose another name."
    }
    Error HUB_EXISTS "OL-2004" "task hub already exists" {
        "The request tried to create a task hub with a name that is in use."
        "Nothing was changed."
        "Use the existing hub, or choose another name. A deleted hub keeps its name until it is removed."
    }
    Error HUB_NOT_DELETED "OL-2005" "task hub is not deleted" {
        "The request tried to permanently remove or to undelete an active task hub."
        "Nothing was changed."
        "To remove the hub, first delete it with `outlast hub delete NAME`. Deletion can be undone until the hub is removed."
    }
    Error CONFIRMATION_MISSING "OL-2006" "operation was not confirmed" {
        "A destructive operation needs a confirmation, which was missing or did not match."
        "Nothing was changed."
        "Repeat it with the confirmation that the message names: `--yes`, `confirm=NAME` to remove a hub permanently, or `attest_source_dead=true` to thaw after a cluster restore."
    }
    Error INSTANCE_NOT_FOUND "OL-2010" "instance not found" {
        "The task hub has no instance with this id. Ids are case-sensitive."
        "Nothing was changed."
        "Check the id and the hub with `outlast instance list`. If it may have been purged, `outlast instance purges ID` says by whom, and `outlast instance restore ID` brings it back from the backup."
    }
    Error INSTANCE_EXISTS "OL-2011" "instance already exists" {
        "The request tried to start an instance with an id that is in use, and its id reuse policy does not allow replacement."
        "Nothing was changed. The existing instance is not affected."
        "Choose another id, or list the statuses in which the instance may be replaced. If this request was a retry, the first attempt succeeded."
    }
    Error ID_INVALID "OL-2012" "instance id is invalid" {
        "An instance id must have 1 to 100 characters (at most 400 bytes) and no control characters. The id of an entity, or of an instance that an orchestration or entity starts, may have 1,000 bytes."
        "Nothing was changed."
        "Choose another id."
    }
    Error INSTANCE_RUNNING "OL-2013" "instance has not finished" {
        "Only a finished instance can be purged, or restarted with the same id."
        "Nothing was changed."
        "Wait for the instance to finish, or terminate it with `outlast instance terminate ID`."
    }
    Error NAME_INVALID "OL-2014" "name or version is invalid" {
        "An orchestration name, event name or version must have 1 to 1,024 bytes and no control characters."
        "Nothing was changed."
        "Choose another name."
    }
    Error TAGS_INVALID "OL-2015" "instance tags are invalid" {
        "An instance can have at most 64 tags. Each key and value is limited to 1,024 bytes."
        "Nothing was changed."
        "Send fewer or shorter tags. Put large data in the input."
    }
    Error TEXT_RESERVED "OL-2016" "text contains a reserved sequence" {
        "A name contains U+10FFFF, or a reason, status or failure contains U+10FFFF followed by 72 digits. The server uses this sequence to refer to large payloads that it stores separately."
        "Nothing was changed."
        "Remove the character. It is allowed in inputs, results and event data."
    }
    Error PAYLOAD_TOO_LARGE "OL-2020" "payload or message is too large" {
        "A size limit was exceeded. The limits are 10 MiB for an input, result, event payload or entity state; 1 MiB for a custom status or reason (1,024 bytes for a suspend or rewind reason); 16 MiB for a turn's response; `http.body_bytes_max` for an HTTP body; and `grpc.message_bytes_max` for a gRPC message. An event or signal must also fit into a work item, together with its target's history or state (OL-3003)."
        "Nothing was changed."
        "Store the data elsewhere and send a reference to it."
    }
    Error BODY_INVALID "OL-2021" "request body is invalid" {
        "A command was given an invalid value or file, the HTTP body is not JSON or has an unknown, missing or mistyped field, or the gRPC body is not exactly one message of the expected type. The error message gives the location."
        "Nothing was changed."
        "For a command, see its `--help`. Otherwise compare the body with the schema at /api/v1/openapi.json or, for gRPC, with the protobuf files."
    }
    Error CONTENT_TYPE "OL-2022" "content type or encoding is not supported" {
        "An HTTP body must be sent as `Content-Type: application/json`. It must not be compressed. A gRPC call must be a POST with `application/grpc`, and may use only gzip or deflate compression."
        "Nothing was changed."
        "Set the header; with curl: `-H 'Content-Type: application/json'`. For gRPC, check the port and the channel's compression."
    }
    Error PARAMETER_INVALID "OL-2023" "parameter is invalid" {
        "A command-line argument, query parameter or header is unknown, malformed or out of range. The message names it."
        "Nothing was changed."
        "Correct the value. For a command, see its `--help`; for an HTTP request, see /api/v1/openapi.json."
    }
    Error ROUTE_NOT_FOUND "OL-2024" "HTTP route not found" {
        "The HTTP API has no resource at the requested path."
        "Nothing was changed."
        "See /api/v1/openapi.json for the available routes. An id in a path must be percent-encoded: `/` is `%2F`."
    }
    Error METHOD_NOT_ALLOWED "OL-2025" "HTTP method not allowed" {
        "The resource exists but does not support this HTTP method."
        "Nothing was changed."
        "Use one of the methods in the `Allow` header."
    }
    Error HOST_NOT_ALLOWED "OL-2026" "Host header is not allowed" {
        "The `Host` header is not a loopback address, a listen address of the node or an entry in `http.hosts_allowed`."
        "Nothing was changed. This check prevents DNS rebinding attacks from web pages opened on this machine."
        "Use http://localhost:4002, or add the name to `http.hosts_allowed`."
    }
    Error DENIED "OL-2027" "permission denied" {
        "The caller is not authorised to perform this operation on this resource."
        "Nothing was changed."
        "Ask the task hub's administrator for the role named in the message."
    }
    Error INBOX_FULL "OL-2028" "instance has too many pending events" {
        "The instance has reached the limit of 100,000 unprocessed events. Events sent by orchestrations count towards the limit but are never rejected."
        "This event was not stored. Earlier events are not affected."
        "Run `outlast instance show ID` to see whether the instance is suspended, stuck or waiting for a worker. Then resend the event, with a new `Idempotency-Key` if it had one."
    }
    Error CURSOR_INVALID "OL-2029" "pagination cursor is invalid" {
        "The request has a cursor that the server did not issue for this list."
        "Nothing was changed."
        "Restart the list without a cursor. Pass each cursor back unchanged, with the same filter."
    }
    Error UNSUPPORTED "OL-2030" "operation is not supported" {
        "The operation is part of the protocol, but this version does not implement it."
        "Nothing was changed."
        "Check the release notes for a version that supports it."
    }
    Error IDEMPOTENCY_KEY_INVALID "OL-2031" "idempotency key is invalid" {
        "An `Idempotency-Key` must have 1 to 128 printable ASCII characters. It identifies one request for one instance id; a retry receives the first response, even if that was an error."
        "Nothing was changed."
        "Send a new random key with each request, and the same key with its retries. The server remembers a key for 10 minutes."
    }
    Error METADATA_INVALID "OL-2032" "gRPC metadata or field is invalid" {
        "A metadata entry or field of a gRPC call is missing, malformed or out of range. The message names it."
        "Nothing was changed."
        "Compare the call with the SDK's documentation. If a supported SDK causes this error, report it as a bug."
    }
    Error ORIGIN_NOT_ALLOWED "OL-2033" "cross-origin request is not allowed" {
        "A browser sent the request with an `Origin` other than this node."
        "Nothing was changed. This check prevents cross-site request forgery against a node on loopback."
        "Call the API from a program, or from a page that this node serves."
    }
    Error MESSAGE_MISSING "OL-2034" "request timed out while it was being sent" {
        "No more of a gRPC request message or an HTTP body arrived for 30 seconds, or an HTTP body took more than five minutes."
        "The call was cancelled. Nothing was changed."
        "Retry the call. If this happens often, check for a proxy that buffers requests between the caller and the node."
    }
    Error INSTANCE_FINISHED "OL-2040" "instance has already finished" {
        "The operation needs an unfinished instance, but this one has completed, failed or been terminated."
        "Nothing was changed."
        "Check its result with `outlast instance show ID`. Start a new instance for further work."
    }
    Error INSTANCE_NOT_FAILED "OL-2041" "instance has not failed" {
        "Only a failed instance can be rewound."
        "Nothing was changed."
        "Check its status with `outlast instance show ID`."
    }
    Error REWIND_IMPOSSIBLE "OL-2042" "instance cannot be rewound" {
        "The orchestration failed while holding entity locks that have since been released, or while waiting for an entity operation that would run twice. Rewind is also rejected if the history exceeds 16 MiB, or if it would write more than 32 MiB for sub-orchestrations, each of which gets a copy of the reason."
        "Nothing was changed."
        "Check what the entities have already done. Then continue the critical section with `outlast instance rewind ID --relock`, or repeat the lock request or call with `outlast instance rewind ID --to 5`, using that event's number. `outlast instance restart ID` runs every step again."
    }
    Error ENTITY_NOT_FOUND "OL-2043" "entity not found" {
        "The task hub has no entity with this id. An entity exists only while it has state, a lock or pending operations. Names are stored in lower case; keys are case-sensitive."
        "Nothing was changed."
        "Check the id and the hub with `outlast entity list`. An entity id has the form `@name@key`."
    }
    Error MAILBOX_FULL "OL-2044" "entity has too many pending operations" {
        "The entity's mailbox has reached the limit of 100,000 operations."
        "This operation was not stored. Earlier operations are not affected."
        "Run `outlast entity show ID` to see whether the entity is stuck, locked or waiting for a worker. Then resend the signal, with a new `Idempotency-Key` if it had one."
    }
    Error EVENTS_OFF "OL-2050" "lifecycle events are not enabled for the task hub" {
        "The request reads lifecycle events, but the task hub has no subscription and is not listed in `events.hubs`."
        "Nothing was changed."
        "Add a subscription with `outlast events subscribe`, or add the hub to `events.hubs` and restart the node. Events are stored from then on."
    }
    Error EVENTS_GONE "OL-2051" "event cursor has expired" {
        "Events after the cursor were discarded, because more than `events.keep` newer events arrived or the task hub was removed and recreated."
        "Nothing was changed. The events between the cursor and the oldest retained event can no longer be read."
        "Read again without `after`, and query the instances for the changes you missed. To prevent this, poll more often or raise `events.keep`."
    }
    Error SUBSCRIPTION_NOT_FOUND "OL-2052" "subscription not found" {
        "The task hub has no subscription with this name."
        "Nothing was changed."
        "List subscriptions with `outlast events subscriptions`."
    }
    Error SCHEDULE_NOT_FOUND "OL-2053" "schedule not found" {
        "The task hub has no schedule with this name."
        "Nothing was changed."
        "List schedules with `outlast schedule list`."
    }
    Error SCHEDULE_EXISTS "OL-2054" "schedule already exists" {
        "The request tried to create a schedule with a name that is in use."
        "Nothing was changed."
        "Choose another name, or change the existing schedule with `outlast schedule update NAME`."
    }
    Error SCHEDULE_INVALID "OL-2055" "schedule is invalid" {
        "A schedule needs a name of 1 to 64 letters, digits, `-`, `_` or `.`; either a cron expression of five or six fields (with an IANA or Windows time zone) or an interval of at least one second; and at least one future tick. The message names the problem."
        "Nothing was changed."
        "Correct the schedule. See docs/guides/schedules.md for examples."
    }
    Error SCHEDULES_FULL "OL-2056" "partition has too many schedules" {
        "A partition holds at most 10,000 schedules. A schedule's name determines its partition."
        "Nothing was changed."
        "Delete finished schedules (see `outlast schedule list`), or start related work from one orchestration."
    }
    Error NODE_NOT_FOUND "OL-2060" "node not found" {
        "The cluster has no node with this id or name. The node may have been removed."
        "Nothing was changed."
        "List nodes with `outlast node list`."
    }
    Error NODE_IN_USE "OL-2061" "node cannot be removed: it is still in use" {
        "The node hosts replicas, may still be a member of a Raft group, has queued writes, or did not report whether it has any. The message gives the reason."
        "Nothing was changed."
        "`outlast node decommission NODE` drains the node, waits until it is unused and removes it. A partition without a leader cannot confirm its membership, so restore its leader first. `--force` removes a node that is unresponsive or has queued writes. Those writes are lost if the node is gone; otherwise list them on that node with `outlast node queued list`."
    }
    Error NODE_CANNOT_DRAIN "OL-2062" "node cannot be drained: its replicas have no destination" {
        "No other node can take some of the node's replicas while preserving their required fault tolerance. The message names the first of them."
        "Nothing was changed."
        "Add a node, resume a draining node, or lower the replica count with `outlast hub replicate`. `outlast node drain NODE --force` drains it anyway; replicas without a destination stay on it and block decommissioning."
    }
    Error HUB_NOT_PLACEABLE "OL-2063" "task hub cannot be placed: too few eligible nodes" {
        "The cluster lacks the nodes that the task hub's replicas need. The message counts the eligible nodes and explains why others were excluded."
        "Nothing was changed. The hub was not created."
        "Add nodes, or request lower fault tolerance (`--survive`) or fewer replicas (`--replicas`). Regions and zones come from `location.fault_domain`, also for `--survive site`. If one fault domain is acceptable, pass `--accept-one-domain`. If nodes are short of file descriptors, request fewer partitions or raise `ulimit -Hn`."
    }
    Error PARTITION_NOT_FOUND "OL-2064" "partition not found" {
        "The task hub has no partition with this number. Partitions are numbered from 0."
        "Nothing was changed."
        "List partitions with `outlast partition list HUB`."
    }
    Error LEASE_CANNOT_MOVE "OL-2065" "task hub handover is blocked" {
        "A preflight check failed: the target site has no nodes, no reachable nodes or no replicas, it already owns the hub, or another handover is in progress. The message gives the reason."
        "Nothing was changed. The current site still owns the hub."
        "Check `outlast lease show HUB` and `outlast node list -o wide`. `--dry-run` runs only the checks. `--force` overrides them, unless the target site is drained or has no nodes."
    }
    Error LEASE_WENT_BACK "OL-2066" "task hub handover did not complete" {
        "The handover was aborted, timed out, or was superseded by a move to another site."
        "The message names the current owner. Results from the intended target site are rejected, so activities that ran there may run again."
        "Check `outlast lease history HUB`. A handover times out when partitions have no quorum; check `outlast status`."
    }
    Error SINGLETON_HELD "OL-2067" "singleton is already held" {
        "Another holder has the singleton. The message names the holder and the expiry time."
        "Nothing was changed."
        "Retry after the singleton expires or is released."
    }
    Error SINGLETON_FREE "OL-2068" "singleton is not held" {
        "The singleton was never acquired, was released or has expired."
        "Nothing was changed."
        "Acquire it with `outlast singleton acquire NAME --holder WHO --for SECONDS`."
    }
    Error LEADER_STAYS "OL-2069" "partition leadership transfer failed" {
        "The target node has no replica, is draining or unresponsive, is outside the task hub's owner site, or is too far behind in the Raft log to take over in time. The message gives the reason."
        "Nothing was changed. The partition keeps its leader."
        "Check the replicas with `outlast partition show HUB PARTITION` and their nodes with `outlast node list`. A new replica needs time to catch up."
    }
    Error NOT_AUTHENTICATED "OL-2070" "authentication failed: credentials are missing or invalid" {
        "The request had a token that is mistyped, revoked, expired or of another cluster, a client certificate whose name matches no credential, or no credentials where they are required. Loopback requires them from a proxy and, on a node with a TLS listener, from all users but the node's own and root."
        "Nothing was changed."
        "Send `authorization: Bearer TOKEN`. The CLI reads the token from OUTLAST_TOKEN or `--token-file`. Create a token with `outlast credential create`. On the node's machine, its user or root can omit the token."
    }
    Error CREDENTIAL_NOT_FOUND "OL-2071" "credential not found" {
        "No credential has this name. It may have been revoked."
        "Nothing was changed."
        "List credentials with `outlast credential list`."
    }
    Error CREDENTIAL_EXISTS "OL-2072" "credential already exists" {
        "The request tried to create a credential with a name that is in use."
        "Nothing was changed."
        "Choose another name. To rotate a token: (1) create a credential with the same `--app`, shown by `outlast credential list`; (2) deploy it; (3) revoke the old credential."
    }
    Error CREDENTIAL_INVALID "OL-2073" "credential definition is invalid" {
        "A credential needs a name of 1 to 64 letters, digits, `-`, `_` or `.`, at least one role, and at most 64 task hubs. A cluster holds at most 1,000 credentials."
        "Nothing was changed."
        "Correct the definition, or revoke unused credentials."
    }
    Error AUDIT_CHANGED "OL-2074" "audit log verification failed" {
        "The hash chain is broken, an audit event was altered, or the log is truncated. The message gives the first mismatch."
        "The catalog's files were modified outside Outlast or replaced with an older copy. The verification itself changed nothing."
        "Preserve the data directories of all nodes and compare their copies of the audit log. Use backups to find out when it changed."
    }
    Error NOTHING_TO_APPROVE "OL-2078" "no failback is awaiting approval" {
        "No failback to the preferred site is proposed: another failback condition is unmet, the policy does not require approval, or the proposal is more than a day old."
        "Nothing was changed. The current site still owns the hub."
        "Check for a pending failback with `outlast lease show HUB`. To move the hub now, run `outlast lease handover HUB --to SITE`."
    }
    Error CLUSTER_LOCKED "OL-2080" "cluster is locked against direct changes" {
        "The request changes a task hub or node directly, but the cluster is locked and accepts only changes applied from a specification file."
        "Nothing was changed."
        "Edit the file, review the plan with `outlast cluster apply FILE`, then apply it with `--plan`. In an emergency, a recovery-admin can run `outlast cluster break-lock --reason WHY`."
    }
    Error PLAN_OUTDATED "OL-2081" "plan is out of date" {
        "The cluster or the specification file changed after the plan was created, or the plan does not exist."
        "Nothing was changed."
        "Create a new plan with `outlast cluster apply FILE`, review it and apply it."
    }
    Error SPECIFICATION_CONTRADICTED "OL-2082" "specification changes an immutable task hub property" {
        "The specification changes a task hub's partition count or mode. The mode is fixed, and only a resize changes the count."
        "Nothing was changed."
        "Use the hub's current value, omit the property, or run `outlast hub resize` first."
    }
    Error APPROVAL_MISSING "OL-2083" "operation requires two-person approval" {
        "The operation is irreversible, and the cluster requires a second person to approve it. An approval request is now open for 15 minutes."
        "Nothing was changed."
        "Ask another recovery-admin to review `outlast approval list` and run `outlast approval approve NUMBER`, then repeat your command. If the request is not listed, too many are pending: withdraw some with `outlast approval reject NUMBER`."
    }
    Error APPROVAL_IMPOSSIBLE "OL-2084" "approval request cannot be approved" {
        "The request does not exist, has expired, or was made by the same person who is approving it."
        "Nothing was changed."
        "Check `outlast approval list`. Each person needs a separate credential (`outlast credential create`)."
    }
    Error NODES_OLDER "OL-2085" "operation requires a newer cluster version" {
        "The operation needs a feature that not all nodes are known to support: a node runs an older release, or is unreachable and might."
        "Nothing was changed. Other operations keep working, because adjacent releases are compatible. If the cluster version is lower than that of the previous release, the node serves no task hub and is not ready."
        "Upgrade all nodes to the same release, and wait until `outlast node list` shows that all are reachable. If the upgrade is held, run `outlast upgrade finalize`."
    }
    Error REPLICAS_STAY "OL-2086" "replica move or rebuild is blocked" {
        "A precondition for moving or rebuilding the replica is not met. The message gives the reason."
        "Nothing was changed."
        "Check replicas and voters with `outlast partition show HUB PARTITION`, and nodes with `outlast node list`. If a membership change is in progress, wait until the new replicas are voters."
    }
    Error QUEUED_NOT_FOUND "OL-2087" "queued write not found" {
        "The write has finished or was dropped, or it is queued on another node. Each node numbers its own queue."
        "Nothing was changed."
        "List this node's queue with `outlast node queued list`. Select another node with `--server URL`."
    }
    Error PLACEMENT_POLICY_REFUSED "OL-2088" "placement or replication policy was rejected" {
        "The policy names a fault domain that is malformed or has no nodes, leaves too few eligible nodes, or reduces a partition's fault tolerance. The message gives the reason."
        "Nothing was changed."
        "Check the fault domains with `outlast node list`, then correct the name or add nodes. With `--force`, `outlast hub place` and `outlast hub replicate` apply the policy anyway; replicas stay where they are until an eligible node exists."
    }
    Error REPORT_REFUSED "OL-2089" "health report was rejected" {
        "The report has an invalid name, description or time, a newer report has already arrived, or the cluster has reached its report limit. The message gives the reason."
        "Earlier reports remain in effect."
        "Correct the report and resend it. `outlast health withdraw` frees a slot and resets the source's sequence number."
    }
    Error REPORT_NOT_FOUND "OL-2090" "health subject or report not found" {
        "The report names a subject that is not in the cluster, or the report to withdraw does not exist."
        "Nothing was changed."
        "`outlast health show -o wide` lists every subject, with the source and property of each report."
    }
    Error SCHEDULE_CHANGED "OL-2091" "schedule was modified concurrently" {
        "The update specifies a `generation` that is no longer current."
        "Nothing was changed. The other caller's update remains in effect."
        "Read the schedule again, and retry with its current generation."
    }
    Error IDEMPOTENCY_KEY_REUSED "OL-2092" "idempotency key was reused for a different request" {
        "A start, event or signal has the key of an earlier request but a different name or input, or a schedule has the same key but different settings."
        "This request was not executed. The earlier request is not affected."
        "Use a new key for a new request. A retry must be identical to the first attempt."
    }
    Error BACKEND_SERVICE "OL-2110" "gRPC service BackendService is not supported" {
        "The client called `BackendService`, the interface between the Durable Task Scheduler and the Azure Functions runtime or the Durable Task Framework. Outlast serves `TaskHubSidecarService`, which the standalone Durable Task SDKs use."
        "Nothing was changed. The `azureManaged` storage provider cannot connect to Outlast."
        "Use the storage provider `Outlast.DurableFunctions`, or a standalone SDK; see docs/guides/from-durable-functions.md."
    }
    Error DAPR_UNSUPPORTED "OL-2111" "Dapr Workflows feature is not supported" {
        "A Dapr client or workflow used a cross-app call, history propagation, a detached workflow or a rerun from an event."
        "A client's request changed nothing. A workflow has failed, and no action of its last turn was executed."
        "Remove the option that the message names. Apps whose workers connect to the same task hub can call each other's activities and workflows by name, without an app id."
    }
    Error OIDC_UNAVAILABLE "OL-2130" "signing keys of the OIDC provider are unavailable" {
        "The node could not fetch the discovery document or the keys of `oidc.issuer`. Its log and `outlast status` give the cause."
        "Tokens signed with a key that the node has fetched since it started still work, and so do local credentials. Other tokens are refused. The node keeps retrying."
        "Check the provider and `oidc.issuer`. For a private CA, set `SSL_CERT_FILE`. Meanwhile, use a token from `outlast credential create`."
    }
    Error RESET_POINT_INVALID "OL-2160" "instance cannot be reset to this event" {
        "The event does not exist, lies inside a critical section, or follows an entity call that has no reply. The history may also have been replaced since the preview."
        "Nothing was changed."
        "Use the nearest valid event that the message names, or choose one from `outlast instance history ID`."
    }
    Error EVENT_DROPPED "OL-2161" "event was dropped because the instance has ended" {
        "The instance is completed or terminated, or has failed and cannot keep events for a rewind."
        "The event was not stored. SDK calls still succeed, and the HTTP API returns `changed: false`."
        "Check the id, and see how the instance ended with `outlast instance show ID`. Only a pending, running or suspended instance can react to an event."
    }
    Error RESET_LOSES_EVENTS "OL-2162" "reset may lose external events of sub-orchestrations" {
        "A sub-orchestration that would start again was purged or replaced, has continued as new, or exceeds the limits of a reset. Any events that it received cannot be delivered again."
        "Nothing was changed."
        "Reset to a later event, or pass `--allow-event-loss` (`allow_event_loss=true`) and raise the missing events again."
    }
    Error ENTITY_HAS_BACKLOG "OL-2220" "entity has only pending operations" {
        "The entity has no state to delete. A deletion discards pending operations only if the entity is stopped, and not those that wait for a lock."
        "Nothing was changed. The operations run when a worker handles the entity."
        "To discard the operations, run `outlast entity stop ID`, then delete it again. If it is locked, end the holder first."
    }
    Error REWIND_REPEATS_WORK "OL-2240" "rewind may repeat work" {
        "A sub-orchestration that the rewind needs was purged or terminated, and would start from its beginning. Or the code may have caught a failure that the rewind would retry."
        "Nothing was changed."
        "Restore a purged sub-orchestration, or reset with `--to` to keep a caught failure. If the work may run again, use `outlast instance rewind ID --allow-repeats` (`allow_repeats=true`)."
    }
    Error FIRST_INPUT_GONE "OL-2241" "instance cannot be restarted from its beginning" {
        "The instance has continued as new, which replaced its input. A restart would run only what followed the last continue-as-new."
        "Nothing was changed."
        "Start a new instance with the original input. To run only the last part again, use `outlast instance restart ID --latest-input` (`latest_input=true`)."
    }
    Error CHANGED_SINCE_PREVIEW "OL-2242" "instance may not have been in the preview" {
        "A bulk action did not list the previewed instances, and this match has changed since its `created_before`."
        "The instance was left alone."
        "Preview the action again, and pass the `instances` of the preview when you apply it."
    }
    Error PREVIEW_OUTDATED "OL-2243" "instance has changed since the preview" {
        "The instance advanced or was replaced while a reset, restart or purge waited for confirmation, so the action would do more than was confirmed."
        "The instance was left alone."
        "Check it, and repeat the action. To keep a running instance from advancing, run `outlast instance suspend ID` first."
    }
    Error WEBHOOK_SECRET "OL-2250" "webhook secret is missing or invalid" {
        "The subscription names a file that the responding node cannot read in `events.secrets_dir`, or whose text is not a signing secret or a header value."
        "Nothing was changed."
        "Put the file in that directory on every node, and repeat the command. A signing secret is `whsec_` followed by the output of `openssl rand -base64 32`."
    }
    Error CALL_FAILED "OL-2259" "entity operation failed" {
        "The operation that `outlast entity call` waited for has failed, or the entity is stuck or was deleted."
        "The call is over. A request with the same idempotency key gets the same failure."
        "Read the failure, correct its cause, and call again with a new key. `outlast entity show ID` shows whether the entity is stuck."
    }
    Error CODE_CHECK_FAILED "OL-2260" "candidate code did not replay every instance" {
        "`outlast instance check-code` found code that does not match a history, could not replay some instances, or met an SDK that hides mismatches. The report groups them by cause."
        "Nothing was changed. With this code, a hub would hold or fail the mismatched instances."
        "Keep the old path for running instances, with a version or a new name, and check again. Leave out another app's instances with `--name`. `--allow-unverified` accepts what an SDK hides."
    }
}

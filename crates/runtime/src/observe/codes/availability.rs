//! `OL-4xxx`: unavailability and unknown outcomes.
//!
//! The difference between 4001 and 4002 is the one that matters to callers: after the first,
//! nothing happened; after the second, something may have.

super::codes! { AVAILABILITY_CODES
    Error UNAVAILABLE "OL-4001" "partition is unavailable: the request was not applied" {
        "The partition is starting, stopping or has no leader, or it is waiting for a replica because its witness is full (OL-4011)."
        "Nothing was changed. The request is safe to retry."
        "Retry with backoff. If the error persists, run `outlast recovery status`."
    }
    Error OUTCOME_UNKNOWN "OL-4002" "request outcome is unknown" {
        "The request was being committed to the Raft log when the partition stopped, changed leader or timed out."
        "The request may or may not take effect. A retry is deduplicated by its instance id, or for ten minutes by its `Idempotency-Key` (which the Durable Functions API ignores). This does not hold if either attempt may be queued, because a queued write can be sent after its key expires."
        "Retry with the same id, or check the instance before resending a request that must not be applied twice."
    }
    Error STOPPING "OL-4003" "node is shutting down" {
        "The node is shutting down and accepts no new requests."
        "Nothing was changed."
        "Retry on another node, or after this node restarts."
    }
    Error NOT_READY "OL-4004" "node is not ready yet" {
        "The node is still opening its data or replaying the log since the last checkpoint."
        "Nothing was changed."
        "Wait until /readyz succeeds. The node logs its progress."
    }
    Error PARTITION_HALTED "OL-4005" "partition halted to protect its data" {
        "A Raft log entry cannot be applied, the replica's data is inconsistent, or its state differs from that of a majority of replicas. The log line gives the partition and log position."
        "The partition stops on this node with its state preserved. Other partitions keep running. No acknowledged data is discarded."
        "Preserve the data directory, run `outlast doctor`, and report the bug with the surrounding log lines."
    }
    Error OVERLOADED "OL-4006" "node is overloaded" {
        "The request queue is full, or the request waited too long behind large payloads, large lists or purges, or checkpoints on a slow disk. A listener also refuses large requests beyond its memory budget, and HTTP requests or waits beyond its limits."
        "The request was rejected. Nothing was changed."
        "Retry with backoff. Check `outlast status`, and the fsync latency and `outlast_rows_unstored_bytes` in /metrics."
    }
    Error INTERNAL "OL-4007" "internal server error" {
        "The server reached an unexpected state while handling the request."
        "The request failed and its outcome is unknown. Other requests are not affected."
        "Report the bug with the surrounding log lines."
    }
    Warning REPLICA_GIVEN_UP "OL-4008" "corrupt replica is being replaced" {
        "A replica is corrupt, or its state differs from that of a majority of replicas. It is being removed from its Raft group."
        "No data is lost. A new replica is built from a snapshot, on this node or another. Until then, the partition tolerates one failure fewer."
        "Check for a faulty disk, faulty memory or a bug. The corrupt files are kept as `tables/*.damaged` in the data directory; delete them when you no longer need them."
    }
    Error NOT_SERVING "OL-4009" "node stopped serving: it cannot reach a quorum of seed nodes" {
        "A node serves only while a quorum of seed nodes (the nodes that host the catalog) renews its node lease. This node has had no renewal for `serving.lease`: the seed nodes are down, or it is isolated."
        "The node leads no partitions until it reaches a quorum, then resumes automatically. Requests wait 15 seconds (up to 45 if their deadline allows) and are then rejected without effect; once quorum loss is declared, admin requests fail after 1 second. Workers and clients are told to reconnect, so that a load balancer can reroute them. No acknowledged data is lost."
        "Restore the seed nodes or the network. `outlast recovery status` on this node lists the unreachable nodes, and what to do if they are permanently lost."
    }
    Error HISTORY_OVER "OL-4010" "replica belongs to a superseded lineage" {
        "The replica was declared lost and its partition started a new lineage without it, but the replica has returned. The log line names the partition."
        "The replica is closed, and a recovery moves its files to `DATA_DIR/quarantine`. Data that only this replica had is not in the new lineage."
        "Keep the data directory until you are sure that you need nothing from it."
    }
    Error WITNESS_FULL "OL-4011" "witness log is full" {
        "A full replica is lagging or down, and the witness retains every Raft log entry that it lacks. The witness has reached 75% of `node.witness_bytes_max`; the rest is reserved for work in flight. The log line names the partition."
        "If the other replicas form a quorum without the witness, the partition keeps working. Otherwise it serves reads but accepts no new work. No acknowledged data is lost."
        "Restore the failed node (see `outlast node list`), or add a replacement at the same site. To accept work in the meantime, or if the reserve is also used up, raise `node.witness_bytes_max` and restart the witness."
    }
    Warning REPLICA_BLANK "OL-4012" "corrupt replica is being wiped and resynced" {
        "The replica's Raft log is corrupt, and the partition has no leader to replace it. Another replica has shown that its log is at least as up to date."
        "No data is lost. The replica discards its data and resyncs from the next leader. Until then, an election that needs its vote needs a larger quorum: all three of three replicas."
        "Start any of the partition's nodes that are down, and check disks, memory and power. The old files are kept as `tables/*.damaged` in the data directory."
    }
    Error ROWS_DISPUTED "OL-4013" "replica states differ and no majority can resolve the mismatch" {
        "Two replicas applied the same entries but reached different states, and the third is a witness, is down or differs from both. Alternatively, their Raft logs forked: a majority of nodes were restored from older copies, and another node still has the entries they lost. The log line names the partition."
        "The partition continues with the leader's state, which may be wrong. After a fork, it lacks acknowledged writes. The replica that has them neither follows the leader nor is removed, so its node cannot open a new replica of that partition."
        "Use the first case that applies. (1) Two nodes lead the partition: stop the restored one. (2) A majority of nodes were restored: stop the node that was not and copy its data directory. To discard the writes that only it has, start it once with `OUTLAST_PLACEMENT__DISCARD_FORKED=true` and rebuild its replicas that are still reported. (3) The third replica is down: start it to break the tie. (4) Otherwise check memory, disks and versions, make the replica you trust the leader (`outlast partition move-leader`) and rebuild the other (`outlast partition rebuild`)."
    }
    Warning ONE_DOMAIN "OL-4014" "all replicas of a task hub are in one fault domain" {
        "All nodes share one fault domain at the level whose loss the task hub should survive. An operator accepted this, or the topology changed later."
        "The hub works normally. If that fault domain fails, the hub stops and may lose its data."
        "Add nodes in two other fault domains (`location.fault_domain`); replicas move there automatically. `outlast cluster plan` shows the resulting fault tolerance."
    }
    Warning LOCK_BROKEN "OL-4020" "cluster change lock was broken" {
        "An operator broke the lock that restricts changes to applied plans. Task hubs and nodes may have drifted from the specification file."
        "The cluster works normally. Authorised callers can change task hubs and nodes without a plan."
        "Find out who broke the lock and why with `outlast audit list`. Then review the drift and restore the lock with `outlast cluster apply FILE`."
    }
    Error NO_REPLICA_HERE "OL-4021" "local read failed: this node has no replica" {
        "A local read needs a partition that has no replica on this node. The message names the partition."
        "Nothing was read."
        "Send the read to a node listed by `outlast partition show HUB PARTITION`, or omit `--local` to read from the leader."
    }
    Error DATA_TOO_OLD "OL-4022" "local read failed: the replica is too stale" {
        "The replica may be older than the requested maximum age, because it is lagging, cannot reach the leader, or has no leader. In a healthy cluster, the age is a few seconds."
        "Nothing was read."
        "If stale data is acceptable, omit `--max-age` and check the age in the response. `outlast status` lists unreachable nodes."
    }
    Warning CREDENTIAL_ENDS "OL-4023" "credential expires soon" {
        "The credential named in the message expires in less than two weeks."
        "After it expires, workers and clients that use it are rejected (OL-2070)."
        "Rotate it: (1) run `outlast credential create` with the same `--app`, shown by `outlast credential list`; (2) deploy the new credential; (3) revoke the old one."
    }
    Error QUEUE_FULL "OL-4030" "write queue is full" {
        "No leader was reachable for the write, and this node's queue already holds 10,000 writes or 64 MiB."
        "This write was neither applied nor queued. Queued writes are sent when their partitions have leaders again."
        "Restore the unreachable nodes listed by `outlast status`, or send the write to another node, which has its own queue."
    }
    Error QUEUE_BROKEN "OL-4031" "write queue cannot be read or written" {
        "`queued.redb` in the data directory is corrupt, or a write to it failed. The message includes the cause."
        "This node neither queues new writes nor sends queued ones. The file is untouched, and the rest of the node keeps working."
        "Check the disk and restart the node. If the file is corrupt, move it away; callers must resubmit the writes it held."
    }
    Warning QUEUED_UNDECIDED "OL-4032" "outcome of a queued write is unknown" {
        "The leader failed before acknowledging a queued write, and no leader was reachable for the next five minutes. After that, the partition may no longer deduplicate a retry."
        "The write is not resent automatically, because it could be applied twice. Later queued writes for the same instance wait behind it."
        "Check the instance. Run `outlast node queued resend NUMBER` if the write was not applied, or `outlast node queued drop NUMBER` if it was."
    }
    Warning ANSWERS_UNREAD "OL-4033" "connection closed: the client was not reading responses" {
        "Large unread responses filled the listener's 256 MiB budget. This connection left a response unread for 30 seconds while others were waiting."
        "Calls in flight on the connection failed. No acknowledged data is lost."
        "Check for stalled clients, or clients that fetch many large payloads over a slow link. Omit inputs and outputs from requests that do not need them."
    }
    Warning OTHERS_IN_ERROR "OL-4034" "other nodes report errors" {
        "Another node, or a watchdog monitoring it, reported an error such as a full disk, a halted partition or a state mismatch."
        "This node may be serving normally while the cluster's fault tolerance is reduced. A node's own report can remain for up to 25 seconds after the error clears."
        "Read the reports with `outlast health show`."
    }
    Warning QUEUED_REFUSED "OL-4035" "queued write was rejected" {
        "A write queued on this node reached its partition, which rejected it. The message names the write and the reason."
        "The write is not applied or retried, although its caller was told that it was queued. Later writes for the instance proceed."
        "Resubmit the write if it is still needed. `outlast node queued list` shows the last 1,000 finished writes."
    }
}

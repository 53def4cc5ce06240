//! `OL-704x`: diagnosis of quorum loss and of replicas.

super::codes! { DIAGNOSIS_CODES
    Error QUORUM_LOST "OL-7040" "quorum is lost" {
        "A partition or the catalog has no leader, and the replicas that this node can reach cannot elect one. The others are down, corrupt, or cut off from this node."
        "Writes and consistent reads fail, and admin requests no longer wait for a leader. Lost replicas cannot be replaced. Stale reads (`--local`) and queued writes work. If the nodes return with their data, service resumes and nothing is lost."
        "Bring the missing nodes back if you can. `outlast recovery status` shows what survives and what else you can do."
    }
    Error RESTART_REFUSED "OL-7041" "replica was not restarted" {
        "The node is unreachable or runs no replica of the partition, or the replica is corrupt or busy with a snapshot. The message gives the reason."
        "No data was changed."
        "Follow the message. `outlast partition dump HUB PARTITION` shows the state of every replica."
    }
    Warning REPLICA_PANICKED "OL-7042" "replica panicked" {
        "A bug or corrupt data caused a panic while a node ran this partition. The replica halted, or the process aborted."
        "No acknowledged write is lost. Health shows the panic for an hour; `outlast partition dump` keeps showing it."
        "Report the bug with the backtrace, which is in `panics/` in that node's data directory."
    }
    Warning CLUSTER_EVENT_UNDELIVERED "OL-7043" "node or quorum event was not delivered" {
        "A webhook receiver failed to accept a node or quorum event."
        "The event is retried for `events.retry_for`, unless the receiver rejected it. It is not stored as a dead letter."
        "Check the receiver. `outlast recovery status` shows the current state."
    }
    Error DATA_LOSS_UNDECIDED "OL-7044" "recovered partitions await a data-loss decision" {
        "Partitions were recovered from a minority of their replicas, and acknowledged writes may be missing."
        "They are frozen: they answer reads, but accept no writes and run no work."
        "Read the receipt with `outlast recovery show ID`, then run `outlast recovery decide HUB keep` or `outlast recovery decide HUB restore`."
    }
    Warning RECOVERY_IN_PROGRESS "OL-7045" "partitions are being recovered" {
        "A recovery from quorum loss has begun and has not ended."
        "Its partitions accept no writes until it ends."
        "Follow it with `outlast recovery status`."
    }
}

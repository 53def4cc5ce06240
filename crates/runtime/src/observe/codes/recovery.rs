//! Codes `OL-7xxx`: quorum loss and recovery.

super::codes! { RECOVERY_CODES
    Error RECOVERY_NOT_NEEDED "OL-7001" "partition still has a quorum" {
        "A partition named for recovery has a leader, or enough reachable replicas to elect one."
        "Nothing was changed. Recovering it would risk data for no reason."
        "Run `outlast recovery status`, and name only the partitions that it lists."
    }
    Error RECOVERY_REFUSED "OL-7002" "recovery is refused" {
        "A precondition of the recovery does not hold. For example, a running node did not report its replicas, or the request omits a partition without quorum."
        "Nothing was changed."
        "Follow the step in the message, then repeat the command."
    }
    Error RECOVERY_PLAN_STALE "OL-7003" "recovery plan is out of date" {
        "The nodes, the surviving data or the options differ from those of the plan with this hash."
        "Nothing was changed. An approval covers only the plan that it was given for."
        "Run `outlast partition recover` again and review the new plan."
    }
    Error RECOVERY_NO_SOURCE "OL-7004" "partition has no data to recover from" {
        "No reachable replica has usable rows and no backup covers the partition, or the survivors have committed different entries."
        "The partition stays unavailable. No data was deleted."
        "If the message names a backup store that cannot be read, fix it and plan again. Otherwise bring back a node with a full replica, stop a node whose data is wrong, or run `outlast hub restore HUB --replace`."
    }
    Warning RECOVERY_BLOCKED "OL-7005" "recovery cannot advance" {
        "A step of a running recovery failed, for example on a full disk or an unreachable backup store."
        "The step is retried. The sealed replicas are intact, and the partitions stay unavailable."
        "`outlast recovery show ID` gives the cause. If another node was lost, run `outlast partition recover` again: the new plan takes over."
    }
    Error RECOVERY_NOT_FOUND "OL-7006" "recovery or parked message not found" {
        "No recovery or parked message has this id. The catalog keeps the last 100 receipts."
        "Nothing was changed."
        "List them with `outlast recovery list` or `outlast recovery parked HUB`."
    }
    Warning REPLICA_QUARANTINED "OL-7007" "replica of an old lineage was quarantined" {
        "A recovery started a new lineage for this partition, so the node moved its old table and log to `DATA_DIR/quarantine`."
        "The node can hold a new replica. If it was down during the recovery, the files may contain writes that the new lineage lacks."
        "Keep the files for as long as you may need them, then delete them. Outlast never does."
    }
}

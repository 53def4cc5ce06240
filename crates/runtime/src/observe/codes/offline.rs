//! Codes `OL-7020` to `OL-7039`: recovery of a cluster from stopped data directories.

super::codes! { OFFLINE_CODES
    Error CLUSTER_HAS_QUORUM "OL-7020" "cluster recovery is not needed" {
        "The inspected nodes hold a quorum of the catalog."
        "Nothing was changed. The catalog works again as soon as these nodes run."
        "Start the nodes and run `outlast recovery status`. Use `outlast partition recover` for partitions that still lack a quorum."
    }
    Error DEAD_NODE_RUNNING "OL-7021" "a node declared dead is running" {
        "The node answered at its peer address with its own certificate."
        "Nothing was changed. A recovery now could leave two clusters that both accept writes."
        "Start the stopped nodes, since the cluster may have a quorum again. Otherwise stop that node, and plan again with it as a survivor."
    }
    Error NODES_UNACCOUNTED "OL-7022" "survivors and dead nodes do not match the cluster" {
        "A node is neither inspected nor declared dead, is named twice, or does not belong to the cluster."
        "Nothing was changed. A node that is left out could hold newer data, or keep serving."
        "Name every node exactly once: a survivor with `--data DIR` or `--report FILE`, and a node that can never run again with `--dead NAME`."
    }
    Error RECOVERY_FILE_INVALID "OL-7023" "recovery plan or report is unusable" {
        "The file was edited, truncated or written by another release, is of the wrong kind, or is for other nodes."
        "Nothing was changed."
        "Copy the file again, or create a new one with `outlast cluster recover inspect` or `plan`. Use the same release on all machines."
    }
    Error CLUSTER_PLAN_STALE "OL-7024" "cluster recovery plan is stale" {
        "The node's data has changed since it was inspected, so the cluster had a quorum again or another plan was applied."
        "Nothing was changed. The plan could discard the newer writes."
        "Stop all survivors, inspect them again and make a new plan."
    }
    Error CLUSTER_RECOVERY_UNFINISHED "OL-7025" "cluster recovery is unfinished" {
        "`outlast cluster recover apply` was interrupted in this data directory."
        "The node cannot start or take another plan. No data is lost."
        "Run `outlast cluster recover apply` again with the same plan. A copy is in `cluster/recovery-plan.json` in the data directory."
    }
    Error SURVIVORS_INSUFFICIENT "OL-7026" "survivors lack the data to recover" {
        "Only witnesses survive, no usable copy of the catalog or of a partition is left, or the survivors contradict each other."
        "Nothing was changed."
        "Add any other surviving data directory. Otherwise restore a backup into a new cluster with `outlast cluster restore`."
    }
    Warning RECOVERY_NOT_RECORDED "OL-7027" "cluster recovery is not recorded in the backup store" {
        "A survivor could not write the record that stops returning nodes."
        "The cluster works. A node that was declared dead stops only once it reaches a survivor."
        "Fix the store or its credentials. The node retries every minute."
    }
}

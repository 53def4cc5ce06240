//! Codes `OL-803x`: rolling upgrades.

super::codes! { UPGRADE_CODES
    Error UPGRADE_IN_PROGRESS "OL-8030" "another upgrade is in progress" {
        "Only one rolling upgrade runs at a time, and an upgrade of Outlast must be finalized or rolled back before the next."
        "Nothing was changed."
        "Wait for that upgrade, or run `outlast upgrade status`, which shows how to continue or end it."
    }
    Error UPGRADE_UNSAFE "OL-8031" "upgrade cannot proceed safely" {
        "A node does not respond, the cluster is unhealthy, or a partition or service would be unavailable during a restart."
        "Nothing was changed."
        "Fix the cause in the message, check `outlast health show`, and repeat the command."
    }
    Error UPGRADE_BINARY_REJECTED "OL-8032" "binary cannot be used for an upgrade" {
        "The file is missing, outside `upgrade.binary_dir`, not an Outlast binary for this machine, or has another hash."
        "The node keeps its current binary."
        "Set `upgrade.binary_dir` on every node and copy the new binary there, or restart the nodes yourself with `outlast cluster upgrade --external`."
    }
    Error UPGRADE_NOT_FOUND "OL-8033" "upgrade not found" {
        "No rolling upgrade matches. The catalog keeps the last ten that have ended."
        "Nothing was changed."
        "List them with `outlast upgrade status`."
    }
    Error UPGRADE_STATE_CONFLICT "OL-8034" "action does not apply to the upgrade's state" {
        "For example, the upgrade has already ended, or it cannot be finalized because it has not reached every node."
        "Nothing was changed."
        "Run `outlast upgrade status`. To change the version after an upgrade has ended, start a new one."
    }
    Warning UPGRADE_FAILED "OL-8035" "upgrade did not complete" {
        "The new version failed, the health policy was violated, a step was blocked until its deadline, or an operator intervened."
        "A rollback restores the previous version. A paused upgrade leaves both versions running."
        "`outlast upgrade status` gives the cause. Fix it, then start a new upgrade, or resume or roll back a paused one."
    }
    Error LAUNCHER_FAILED "OL-8036" "launcher cannot run the selected binary" {
        "A file in `DATA_DIR/upgrade` is missing or damaged, another launcher uses it, or the server process was killed."
        "The node is not running. Its data is unchanged."
        "Start the node again. If that fails, install the release that the cluster runs and delete `DATA_DIR/upgrade`."
    }
    Error UPGRADE_AMBIGUOUS "OL-8037" "several upgrades could be meant" {
        "No upgrade is in progress, and one other than the latest can still be rolled back."
        "Nothing was changed."
        "Repeat the command with one of the ids in the message as its argument."
    }
    Error STOP_ERASES_HUB "OL-8038" "a restart would erase a volatile hub" {
        "A volatile hub exists only in memory. With fewer than three replicas, it loses its quorum when one node restarts."
        "A command is refused. A signal cannot be, so the node only logs the loss."
        "Give the hub three replicas, or accept the loss of its data with `--erase-volatile`."
    }
}

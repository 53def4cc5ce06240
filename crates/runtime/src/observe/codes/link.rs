//! Error codes of linked clusters, backup stores and hub histories, from `OL-6030` on.

super::codes! { LINK_CODES
    Error HUB_ON_STANDBY "OL-6030" "another cluster owns the task hub" {
        "This cluster is the standby of a linked task hub."
        "Nothing was changed. Workers may stay connected, and receive work once this cluster takes over."
        "Send the request to the owner's address, which is in the message and in `outlast link status`."
    }
    Error LINK_UNCONFIRMED "OL-6031" "ownership of the task hub is unconfirmed" {
        "The node cannot read the hub's ownership record in the backup store, and it has restarted or `link.lease` has expired."
        "It does not serve the hub, because the standby may have taken over. Other hubs are not affected."
        "Restore access to the store. If the standby has taken over and backs up elsewhere, run `outlast link create HUB --from URL`. If you are sure that it has not and will not, run `outlast link delete HUB --force`."
    }
    Error LINK_NOT_FOUND "OL-6032" "link or receipt not found" {
        "The task hub has no link in this cluster, or its link has no such receipt. A link keeps its last ten."
        "Nothing was changed."
        "List links with `outlast link status`. Create one on the standby with `outlast link create HUB --from URL`."
    }
    Error LINK_REFUSED "OL-6033" "operation is refused for a linked task hub" {
        "The operation does not fit this cluster's role or the link's state. A linked hub also cannot be deleted or replaced, and its backup cannot be disabled."
        "Nothing was changed."
        "Follow the step in the message. `outlast link status HUB` shows the role and the state."
    }
    Error LINK_NOT_READY "OL-6034" "standby is not ready for a switchover" {
        "The standby is still building its copy, or is more than `link.lag_warning` behind."
        "Nothing was changed, and the owner was not paused."
        "Wait until `outlast link status HUB` shows `ready`. If the owner is gone, use `outlast link failover HUB`."
    }
    Error SWITCHOVER_ABORTED "OL-6035" "switchover was aborted" {
        "One of the clusters refused the switchover, or did not finish its part in time."
        "Ownership has not moved and nothing was lost. The owner resumes as soon as it reads the abort."
        "Fix the cause and repeat the command. If the owner is gone, use `outlast link failover HUB`."
    }
    Warning LINK_DEGRADED "OL-6036" "link is degraded" {
        "The standby is more than `link.lag_warning` behind, the other cluster sends no heartbeats, or a step of the link keeps failing."
        "A failover would lose the writes that the standby lacks."
        "Run `outlast link status HUB` in both clusters, and `outlast backup status` on the owner."
    }
    Error HUB_NOT_SERVED "OL-6037" "this node does not serve the task hub" {
        "The per-hub probe failed: the hub is frozen, does not exist here, or belongs to another cluster."
        "A load balancer sends the hub's clients elsewhere. This is normal on a standby."
        "If no cluster passes the probe, run `outlast link status` and `outlast backup status`."
    }
    Warning LINK_UNFENCED "OL-6038" "a backup store lacks a change of ownership" {
        "This cluster or an earlier owner has taken the hub over, moved its backup or left its link without that store."
        "Nothing stops another cluster from serving the hub through that store. This cluster writes the pending fence when the store returns."
        "Keep an old owner stopped, and do not restore or fail over from that store. Give this cluster access to it. If it is permanently lost, move the backup with `outlast backup enable HUB --to NEW`, and run `outlast link delete HUB --forget-store OLD`."
    }
    Error LINK_REPLACED "OL-6039" "another standby has replaced this former owner" {
        "The hub was failed over without the store, and its link has a new standby."
        "This cluster has retired its hub and left the link."
        "To make this cluster the standby, run `outlast link delete HUB` on the owner, and repeat the command."
    }
    Error BACKUP_KEY "OL-6040" "backup encryption key is wrong or missing" {
        "The backup is encrypted with a key that the node's `backup.encryption_key_file` does not hold, or that file cannot be read. Or the cluster encrypts its backups, and the node has no key."
        "The backup is not damaged. This node cannot restore, extend or prune it. Task hubs keep accepting writes."
        "Put the backup's key into `backup.encryption_key_file` on every node. Nodes reread the file, but setting its path needs a restart. If the key is lost, back up to a new URL."
    }
    Warning RESTORE_STALLED "OL-6041" "restore is waiting for its backup store" {
        "The store is unavailable or does not respond, or the node that stages the restore lacks credentials or the encryption key."
        "The restore continues when the cause is fixed. A hub that it replaces stays frozen meanwhile."
        "Fix the cause that `outlast backup restores ID` shows, or end the restore with `outlast backup cancel ID`."
    }
    Warning BACKUP_NOT_PRUNED "OL-6042" "backup retention cannot delete" {
        "The node's credentials may not delete objects, or the store has locked them."
        "Backups and restores work, but expired objects stay in the store."
        "Allow deletes under the URL. To protect backups from deletion, use a versioned bucket with Object Lock, where a delete only hides an object."
    }
    Error SOURCE_MAY_RUN "OL-6050" "the source of a takeover may still be running" {
        "The cluster that owns the hub has uploaded since the restore, or the store cannot show that it has stopped."
        "The hub stays frozen. The source is not affected, unless a thaw has recorded the takeover."
        "To test a backup, restore with `--rehearsal`. To take over, stop the source and fetch its last writes with `outlast hub restore HUB --replace`, or give them up with `outlast hub thaw HUB --force`."
    }
    Error ARCHIVE_IN_USE "OL-6051" "archive cannot be deleted" {
        "A task hub writes the archive, or a restore or a standby needs it."
        "Nothing was deleted."
        "`outlast backup expire HUB --dry-run` shows why each archive is kept."
    }
    Warning HUB_NAME_REUSED "OL-6052" "two clusters have a task hub of this name" {
        "Only nodes of cluster version 6 report this. Another cluster took the hub over, and a new hub was then created here under its name."
        "They are separate hubs. Both accept writes, and neither sees the other's instances."
        "Send all clients and workers to one of them, and delete the other."
    }
    Error RESTORE_PLAN_OUTDATED "OL-6240" "restore needs a new preview" {
        "The task hub changed while a restore that replaces it waited for approval or confirmation, so the restore may lose more than its preview shows."
        "Nothing was changed, and an approval is still valid."
        "Stop its writes with `outlast hub freeze`, then preview the same restore again. To discard them unseen, pass `--yes`."
    }
    Error BACKUP_UNENCRYPTED "OL-6260" "backup would not be encrypted" {
        "`backup.encryption_key_file` is not set, and a backup was to start in a bucket. Or a cluster recovery cannot rule out that the dead nodes had a key."
        "Nothing was changed. An unencrypted backup shows all payloads and the variables of hosted services to anyone who can read the store."
        "Set `backup.encryption_key_file` on every node. To upload plaintext instead, pass `--allow-unencrypted` (`allow_unencrypted` in the API and the cluster file), or set `backup.allow_unencrypted`."
    }
    Error HUBS_LEFT_OUT "OL-6261" "cluster restore would leave out task hubs" {
        "Backup was not enabled for the named task hubs, or no intact catalog snapshot lists them."
        "Nothing was changed."
        "If a data directory survives, use `outlast cluster recover` instead. Otherwise name each of these hubs with `--skip`."
    }
    Error BACKUP_INCOMPLETE "OL-6262" "backup lacks the last writes" {
        "A task hub was to be deleted, its backup was to be moved or disabled, or its node was stopped, and the rest of its log could not be uploaded."
        "A command has changed nothing. A node has stopped with all its data, and uploads the rest when it starts again. Until then a restore lacks those writes."
        "Fix the cause and repeat the command. If the store is lost, add `--allow-incomplete-backup` to `outlast hub delete`, `outlast backup enable` or `outlast backup disable`."
    }
    Error BACKUP_MISSING "OL-6270" "after-backup activity needs a backup" {
        "An activity was to wait for the backup of a task hub that has none."
        "Nothing was changed."
        "Run `outlast backup enable HUB --to URL` first, or add `backup` to the hub in the cluster file. A volatile hub cannot have a backup."
    }
    Error BACKUP_REQUIRED "OL-6271" "backup is needed by after-backup activities" {
        "The backup of a task hub was to be disabled, and some of its activities start only once their step is restorable."
        "Nothing was changed."
        "List them with `outlast hub limit HUB`. For each, run `outlast hub limit HUB --activity NAME --after-backup=false` first."
    }
    Warning AWAITING_BACKUP "OL-6272" "activity waits for the backup" {
        "The activity has the limit `--after-backup`, and the step that scheduled it is not restorable yet. A long wait means that uploads fail, a partition has no leader, or the task hub has no backup."
        "It starts once the step is restorable, and uses no timeout or attempt until then. Other activities are not affected."
        "Fix the cause that `outlast status` names. To run it without that protection, use `outlast hub limit HUB --activity NAME --after-backup=false`."
    }
}

//! Codes `OL-6xxx`: backup, restore and freeze.

super::codes! { BACKUP_CODES
    Error HUB_FROZEN "OL-6001" "task hub is frozen" {
        "The hub was frozen by an operator, was just restored, imported or recovered, is being replaced or resized, or was taken over by a restored cluster."
        "Nothing was changed. Reads work. Writes are refused, and no work, timers, schedules or webhooks run."
        "Retry later. `outlast backup status HUB` shows the reason. `outlast hub thaw HUB` ends a manual freeze, a restore or an import, and `outlast recovery decide` a recovery. After a takeover, send requests to the new owner."
    }
    Error BACKUP_URL_INVALID "OL-6002" "backup location is invalid" {
        "The URL, or the node's settings for that kind of store, cannot be used."
        "Nothing was changed."
        "Use `file:///DIRECTORY`, `s3://BUCKET/PREFIX`, `az://CONTAINER/PREFIX` or `gs://BUCKET/PREFIX`. Put credentials and endpoints in the node's environment or in `backup.credentials_file`, never in the URL."
    }
    Error BACKUP_STORE_UNAVAILABLE "OL-6003" "backup store is unavailable" {
        "The store is unreachable, too slow or full, the bucket does not exist, or the directory is not mounted."
        "The operation did not finish. Task hubs keep accepting writes."
        "Check the endpoint, the bucket or mount, its free space and `backup.request_timeout`, then retry."
    }
    Error BACKUP_STORE_DENIED "OL-6004" "backup store denied access" {
        "The node's credentials are wrong or expired, or lack a permission."
        "The operation did not finish. Task hubs keep accepting writes."
        "Give every node credentials that can read, write and list under the URL; retention also deletes. Nodes reread `backup.credentials_file` without a restart."
    }
    Error BACKUP_STORE_UNSUPPORTED "OL-6005" "backup store lacks a required feature" {
        "The store ignored or rejected `If-None-Match: *`, or did not list the probe objects completely and in order."
        "Backup was not enabled, because two writers could overwrite each other's log segments unnoticed, or a restore could miss some."
        "Upgrade the store, or choose another."
    }
    Error BACKUP_DAMAGED "OL-6006" "backup is damaged" {
        "An object is missing, truncated, altered or in an archive tier, or replaying the archive gave a wrong state."
        "Restore points that need the object are unusable. Live data is not affected, and a failed restore changes nothing."
        "Put the object back from the store's versioning or archive tier. Or run `outlast backup verify HUB`, which marks all damage and makes a running hub take a new snapshot; `outlast backup list HUB` then shows what can be restored. Add `--from URL` to both if the hub is not backed up there."
    }
    Error BACKUP_NEWER "OL-6007" "backup was written by a newer version" {
        "The archive uses a format or a cluster version that this node does not know."
        "Nothing was changed."
        "Restore it with the release that wrote it, or a later one."
    }
    Error BACKUP_FORKED "OL-6008" "two clusters wrote to one archive" {
        "The backup holds log entries that this cluster did not commit. It runs on an old disk, or a copy of its data directory was started elsewhere."
        "The copy that notices freezes the hub, and uploads its data to a new archive."
        "Stop one copy. If the remaining one is frozen, run `outlast hub thaw HUB` there; `outlast backup status HUB` prints the alternatives."
    }
    Error NO_RESTORE_POINT "OL-6009" "no restore point at that time" {
        "The time is outside the retained range or in a gap, or no backup of the hub was found."
        "Nothing was changed."
        "List restore points with `outlast backup list HUB`."
    }
    Error BACKUP_DISABLED "OL-6010" "task hub has no backup" {
        "Backup is not enabled for the hub."
        "If its replicas are lost or its instances are purged, they cannot be restored."
        "Run `outlast backup enable HUB --to URL`. To read an existing archive, pass `--from URL`."
    }
    Error RESTORE_REFUSED "OL-6011" "restore or thaw is not possible now" {
        "A precondition does not hold. The message names it."
        "Nothing was changed."
        "Follow the advice in the message, then repeat the command."
    }
    Error RESTORE_FAILED "OL-6012" "restore failed" {
        "The backup could not be staged on the node's disk, or the restore was cancelled."
        "No hub was created. A hub that was to be replaced is thawed and keeps its data."
        "Fix the cause that the message names, such as a full disk, and start the restore again."
    }
    Warning BACKUP_LAGGING "OL-6013" "backup is falling behind" {
        "Uploads fail, or acknowledged writes have waited longer than `backup.rpo_warning`."
        "The recovery point objective (RPO) grows. Nodes retain the log and retry; past `backup.retained_bytes_max` the backup gets a gap."
        "Run `outlast backup status HUB` for the store's error, and fix that."
    }
    Error BACKUP_GAP "OL-6014" "backup has a gap" {
        "Log entries were dropped before they were uploaded, usually after a long store outage, or the store has lost an object."
        "Times in the gap can never be restored. Later times can, once the new snapshot is uploaded."
        "Make the store available. The snapshot is taken automatically, and this finding then clears."
    }
    Error BACKUP_VERIFY_FAILED "OL-6015" "backup failed verification" {
        "An object is missing or corrupt, or staging the newest restore point failed. The message gives the cause."
        "Restore points that need the object are no longer listed. If the archive is damaged, a new snapshot is taken automatically. Retention keeps the last verified point."
        "Find out what changed the store, such as a lifecycle rule, then run `outlast backup verify HUB`."
    }
    Error HUB_SUPERSEDED "OL-6016" "another cluster has taken over the task hub" {
        "The hub's history in the backup store names another owner: another cluster has taken it over, or this cluster runs on an old copy of its data or was recovered from one."
        "The hub is frozen here. Writes that it accepted meanwhile exist only here and in its archive."
        "Send clients and workers to the owner. If that is gone, take the hub back with its data by `outlast hub restore HUB --replace`. To keep the data here instead, run `outlast hub thaw HUB`, which says if that needs a restore first."
    }
    Error BACKUP_TASK_NOT_FOUND "OL-6017" "backup task not found" {
        "The task or restore plan has expired, its node has restarted, or it belongs to another node or caller."
        "Its result is not available. Restores that have already started continue."
        "Repeat the command. Behind a load balancer, pass the address of one node with `--server`."
    }
    Error RESTORE_NOT_FOUND "OL-6018" "restore not found" {
        "No restore has this id. Only the receipts of recent restores are kept."
        "Nothing was changed."
        "List restores with `outlast backup restores`."
    }
    Warning BACKUP_READABLE "OL-6019" "backup directory is readable by other users" {
        "The node cannot restrict the permissions of the named folders: another user owns them, or the file system ignores permissions."
        "Backups continue. Local users can read payloads and the variables of hosted services."
        "Run `chmod go= FOLDER` as the owner, or restrict the mount, for example with `dir_mode=0700` for SMB."
    }
    Error TRANSFER_REFUSED "OL-6020" "export, import or resize is refused" {
        "The hub is in a state that cannot be copied, or another operation is using it."
        "Nothing was changed."
        "Follow the advice in the message, then repeat the command."
    }
    Error TRANSFER_FAILED "OL-6021" "export, import or resize failed" {
        "A node that held the data went away, the new hub could not be filled, or the operation was cancelled."
        "No complete file was written and no hub was created. A hub that was to be resized keeps its data and partitions."
        "Fix the cause that the message names, and repeat the command. It starts from the beginning."
    }
    Error EXPORT_INVALID "OL-6022" "export file is invalid" {
        "The file is truncated, a line breaks the format, or an instance waits for a child, lock or call that the file lacks."
        "No hub was created."
        "Export again, or correct the line that the message names. The file must be uncompressed UTF-8."
    }
    Error ERASURE_REFUSED "OL-6023" "erasure is refused" {
        "An instance has not ended, or a copy of the data would remain: in a parent, an earlier hub or an archive that retention does not delete."
        "Nothing was changed."
        "Follow the advice in the message, then repeat the command."
    }
    Error ERASURE_BLOCKED "OL-6024" "erasure cannot finish" {
        "A partition, the backup store or a node cannot take its next step."
        "The data may still be in some files. The erasure continues by itself once the cause is gone."
        "Fix the cause that the message names, and check with `outlast instance erasures`."
    }
}

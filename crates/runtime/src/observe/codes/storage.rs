//! `OL-Sxxx`: storage faults.
//!
//! The rule behind all of them: data that cannot be trusted is refused, never repaired by guessing.

super::codes! { STORAGE_CODES
    Error LOG_POISONED "OL-S001" "WAL stopped after a failed sync" {
        "Syncing the write-ahead log (WAL) failed, or its file was removed. The state on disk is then unknown, so the sync is never retried."
        "The node accepts no more work and stops. Acknowledged data is on disk unless it was removed; requests in flight have an unknown outcome. In a cluster, the node counts as unresponsive (OL-5033), and its replicas are replaced after `placement.replace_after`."
        "Check the disk (`dmesg`, SMART). If it is healthy, restart the node, which recovers from the WAL. Otherwise move the data to another disk first."
    }
    Error LOG_CORRUPT "OL-S002" "WAL is corrupt" {
        "A durable record in the write-ahead log (WAL) is unreadable, although later records are intact. The message names the file, position and partition."
        "The node does not run the affected partition, because skipping the record could lose acknowledged work. Other partitions keep running."
        "In a cluster, start the node with its current data, never an older copy; peers rebuild its replicas. If it does not start, join under a new name with an empty data directory, then remove the old node with `outlast node decommission --force`. On a single node, run `outlast doctor`, which is read-only. If it finds that no data is lost, run `outlast doctor --salvage`. Otherwise preserve the directory, report the problem, and run `outlast cluster restore --from URL` on an empty node."
    }
    Error TABLES_CORRUPT "OL-S003" "table file is corrupt" {
        "A value in a partition's tables fails its checksum, or the table file cannot be read or opened. The message names the file and key."
        "The partition stops on this node, and a single-node deployment does not start. The WAL may still hold all changes since the last checkpoint."
        "In a cluster, start the node with its current data, never an older copy; peers replace the replica. On a single node, run `outlast doctor`. If it reports that the WAL has all the data, move the file away. Otherwise restore the directory from a backup, or preserve it and report the problem."
    }
    Error DISK_FULL "OL-S004" "disk is full" {
        "The data directory's disk has too little free space for new work, or a write failed for lack of space. For a volatile task hub, the limit is the memory set by `storage.volatile_bytes_max`."
        "The node rejects new work and keeps its data. Reads still work, except on partitions whose nodes are all full. A single-node deployment rejects new work early, reserving space to finish, terminate and purge instances."
        "Purge old instances (`outlast hub retention` does so by age), free space or enlarge the disk. The node resumes automatically, or logs that it needs a restart after a failed write."
    }
    Error FORMAT_UNKNOWN "OL-S005" "data directory requires another release" {
        "The data directory has an unknown format version or a newer cluster version. A cluster cannot be downgraded once all its nodes have run a newer cluster version."
        "The node did not start and changed nothing."
        "Run the release that wrote the data, or a later one. The message gives the version found and the versions supported."
    }
    Warning TAIL_TORN "OL-S006" "incomplete WAL record was truncated" {
        "The write-ahead log (WAL) ended in a record that was partly written when the node or machine stopped."
        "The record was removed. It had not been acknowledged, so no acknowledged data is lost."
        "No action is needed. This is normal after a crash or power failure."
    }
    Error FILE_MISSING "OL-S007" "data file is missing" {
        "A file that the WAL or a partition needs does not exist. The message names it."
        "A partition without its table file stays closed while the others keep running. If a WAL or catalog file is missing, the node does not start, because the remaining data could be inconsistent."
        "If the file was moved, move it back. In a cluster, start the node with its current data, never an older copy. If it does not start, join under a new name with an empty data directory, then remove the old node with `outlast node decommission --force`. On a single node, run `outlast cluster restore --from URL` on an empty node, or put back one copy of the whole directory; never mix copies."
    }
    Warning SYNC_SLOW "OL-S008" "disk is slow" {
        "A WAL sync took more than a second, five in a row took more than half a second, or the checkpoint backlog exceeds 32 times `storage.checkpoint_bytes`."
        "No data is lost, but this node's acknowledgements are delayed. After five slow syncs in a row, or with a checkpoint backlog, the node yields leadership where possible until a minute after it recovers. This does not move a hub to another site."
        "Check for other load on the disk, and check `outlast_log_sync_duration_seconds` and `outlast_rows_unstored_bytes` in /metrics. If the disk stays slow, run `outlast node drain`."
    }
    Error STORAGE_REFUSED "OL-S009" "WAL rejected an inconsistent write" {
        "A partition tried to write records that conflict with its own Raft log."
        "Nothing was written. The partition stops on this node while the others keep running. No acknowledged data is lost."
        "Preserve the data directory, and report the bug with the surrounding log lines."
    }
    Error TABLES_APART "OL-S010" "table file does not match the WAL" {
        "A partition's table file is missing, older than the WAL's compaction point, or newer than the end of the WAL. Part of the data directory was lost or comes from a different backup."
        "The partition does not open on this node, because acknowledged changes are missing."
        "If two other nodes have replicas of the partition, start this node with its current data; they replace its replica. Otherwise restore the missing file, or the whole directory from one backup."
    }
    Warning DATA_OPEN "OL-S011" "data directory is readable by other users" {
        "The directory named in the message is accessible to all users, and the node could not restrict its permissions."
        "Any user on this machine can read inputs, outputs and keys. The node keeps working."
        "Run `chmod -R o= DIRECTORY`, or move the data directory to a file system that supports permissions."
    }
    Warning DAMAGE_HARMLESS "OL-S012" "obsolete WAL record is corrupt" {
        "A WAL record is unreadable, but it was already checkpointed or superseded by later records."
        "No data is lost, and partitions keep running. Compaction will remove the corrupt segment."
        "Check the disk and memory: the same fault may corrupt other data."
    }
    Error LOG_PINNED "OL-S013" "WAL compaction is blocked by a corrupt record" {
        "A record that a partition still needs cannot be read from the oldest WAL segment."
        "The node keeps working, but the WAL grows until the partition supersedes that record. A restart before then encounters the corruption."
        "Do not restart the node until `outlast_log_segments` falls. To get there, write to its partitions or drain it. Check the disk."
    }
    Warning ROWS_ROTTED "OL-S014" "background scrub found corrupt rows" {
        "The periodic scrub (`storage.scrub_interval`) found a row that cannot be read back intact. The message names the file and, if known, the key."
        "The replica is replaced once two other replicas are reachable and have free disk space (OL-4008). Until then it keeps running, but stops if that row is accessed, and its file may not open after a restart."
        "Check the disk. In a cluster, start any nodes that are down, or raise the replica count to three while another replica is intact. If this is the only replica, do not restart the node until its work is finished or you have a backup that predates the corruption."
    }
    Warning ROWS_TOO_LARGE "OL-S015" "not enough disk space for a snapshot" {
        "The node ran out of disk space while receiving a partition snapshot. The log names the file."
        "No data is lost, and existing replicas keep running. The node is assigned no new replicas until it has enough space, it restarts, or a day passes. A new replica is placed on another node instead. If there is none, or the replica is a lagging voter, the transfer is retried indefinitely."
        "Free space, enlarge the disk or add a node. A lagging replica needs space for the snapshot in addition to its current data."
    }
    Error STALLED "OL-S016" "node is stalled" {
        "One step of the WAL, a partition runner or the catalog reconciler took longer than `storage.stall_after`. The usual cause is a hung disk."
        "No acknowledged data is lost, and the node resumes when the step finishes. In a cluster, other nodes take over leadership, and replace its replicas after `placement.replace_after`. Partitions with no other replica wait."
        "Check the disk, the storage network and the kernel log. If the disk is only occasionally slow, raise `storage.stall_after`."
    }
}

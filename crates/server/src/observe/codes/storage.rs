//! `OL-Sxxx`: what disks do, and what the node does about it.
//!
//! The rule behind all of them: data that cannot be trusted is refused, never repaired by guessing.

super::codes! { STORAGE_CODES
    Error LOG_POISONED "OL-S001" "the log stopped after a failed sync" {
        "The disk reported an error while making the node's log durable, or somebody has removed its file. After that nobody can know what is on disk, so a sync is never tried twice."
        "The node takes no more work and stops. What was acknowledged before is on disk, unless it was removed; requests that were open have an unknown outcome. In a cluster it counts as silent (OL-5033): after `placement.replace_after` others get its replicas."
        "Check the disk (`dmesg`, SMART). If it is healthy, start the node again: it reads back what is there. If not, move the data to another disk first."
    }
    Error LOG_CORRUPT "OL-S002" "the log is corrupt" {
        "A record of the node's log that was durable before cannot be read any more, although later ones can. The message names file, position and partition."
        "The node does not run the affected partition, because going on without the record could lose acknowledged work. Others go on."
        "Start a node of a cluster as it is, never from an older copy: the others fill its replicas again. If it does not start, join with an empty data directory and under another name, then `outlast node decommission --force` the old one. Of a node alone, `outlast doctor` says what is damaged and changes nothing. Where it finds that nothing is lost, `outlast doctor --salvage` lets the node start again; else restore the directory from a backup, or keep it and report."
    }
    Error TABLES_CORRUPT "OL-S003" "a table is corrupt" {
        "A value in a partition's tables does not match its checksum, the disk cannot read a part of the tables' file, or that file cannot be opened. The message names file and key."
        "The partition stops on this node, and a node without others does not start; nothing is guessed. The log that the tables are made from may still hold everything since the last checkpoint."
        "Start a node of a cluster as it is, never from an older copy: the others replace the replica. Of a node alone, `outlast doctor` says what is damaged, and whether the log has all of it: then move the file away. Else restore the directory from a backup, or keep it and report."
    }
    Error DISK_FULL "OL-S004" "the disk is full" {
        "The disk of the data directory has no room for new work, or refused to write for lack of space."
        "The node refuses new work and keeps everything it has. Reads still work, except of partitions whose nodes are all full. A node without others refuses new work while it still has room to finish, terminate and purge what there is."
        "Purge old instances (`hubs.retention` does it by their age), make room, or enlarge the disk. The node accepts work again by itself; after a failed write it may need a restart, and says so."
    }
    Error FORMAT_UNKNOWN "OL-S005" "the data was written by another version" {
        "The data directory has a format version that this program does not know, or is of a later edition: all nodes have had a later version, and there is no way back from that."
        "The node did not start and changed nothing."
        "Use the version of the program that wrote it or a later one; the message names what was found and what is known."
    }
    Warning TAIL_TORN "OL-S006" "an unfinished write was cut off" {
        "The log ended in a record that was not completely written when the node or machine stopped."
        "Nothing acknowledged is lost: nobody was told yet that it was done. The record was removed."
        "Nothing. It is normal after a crash or power cut."
    }
    Error FILE_MISSING "OL-S007" "a file of the data directory is missing" {
        "A file that the log or a partition needs is not there. The message names it."
        "A partition without its table file stays closed, and the others of the node go on. Without a file of the log or of the catalog the node does not start, because the rest could contradict it."
        "Put the file back. Start a node of a cluster as it is, never from an older copy. If it does not start, join with an empty data directory and under another name, then `outlast node decommission --force` the old one. Of a node alone, restore the whole directory from one backup; never mix files of two."
    }
    Warning SYNC_SLOW "OL-S008" "the disk is slow" {
        "Making the log durable took longer than a second, or half a second five times in a row. Or checkpoints are behind by more than 32 times `storage.checkpoint_bytes`."
        "Nothing is lost; every acknowledgement of this node waited that long. After five in a row, and while checkpoints are behind, others lead where they can, until a minute after the last. A hub is not moved to another site for it."
        "Look for other load on the disk, and at `outlast_log_sync_duration_seconds` and `outlast_rows_unstored_bytes` in /metrics. If it stays so, `outlast node drain`."
    }
    Error STORAGE_REFUSED "OL-S009" "the log was asked for something impossible" {
        "A partition wanted to write records that contradict its own log."
        "Nothing was written. The partition stops on this node; others go on. Nothing acknowledged is lost."
        "This is a defect: keep the data directory as it is and report it with the log lines around this one."
    }
    Error TABLES_APART "OL-S010" "a table file and the log do not belong together" {
        "The log lets entries go once a partition's table file holds what they changed. That file is missing or older than what the log has left, or it is newer than the whole log. So a part of the data directory was lost, or comes from another backup."
        "The partition does not open on this node, because changes are missing that were acknowledged. Nothing is guessed."
        "Put the missing file back, or restore the whole directory from one backup. Where two other nodes have the partition, start this one as it is: they replace what it has."
    }
    Warning DATA_OPEN "OL-S011" "other accounts can read the data" {
        "The folder that the message names lets everybody in, and the file system did not let the node change that."
        "Whoever has an account on this machine can read inputs, outputs and keys. The node works."
        "Take the rights of others away from the data directory (`chmod -R o= DIRECTORY`), or put it on a file system that has such rights."
    }
    Warning DAMAGE_HARMLESS "OL-S012" "the log is damaged where it is not needed any more" {
        "A record of the node's log cannot be read any more. The tables have what it said, or later records have replaced it."
        "Nothing is lost, and the partitions go on. The damaged file goes when the log has grown past it."
        "Look for the cause: a disk or memory that has changed these bytes may change others."
    }
    Error LOG_PINNED "OL-S013" "the log cannot let go of a damaged file" {
        "A record that a partition still needs cannot be read back from the oldest file of the log."
        "The node works, and its log grows until the partition has replaced that record. A start before then finds the damage."
        "Do not restart the node before `outlast_log_segments` has fallen again: write to its partitions, or drain it. Look at the disk."
    }
    Warning ROWS_ROTTED "OL-S014" "rows that nobody has asked for are damaged" {
        "The node reads all its rows now and then (`storage.scrub_interval`), and could not read one back as it was written. The message names the file, and the key if it is known."
        "The replica is replaced as soon as its partition has two others whose nodes are heard and have room on their disks (OL-4008). Until then it goes on: it stops when that row is read, changed or removed, and its file may not open at the next start."
        "Look at the disk. In a cluster, start the nodes that are down, or give the partition three replicas while another one is whole. Where this is the only replica, do not restart the node before you have a backup from before the damage at hand, or its work is done."
    }
    Warning ROWS_TOO_LARGE "OL-S015" "the disk has no room for the rows of a replica" {
        "The node was sent a copy of a partition's rows, and its disk had no room for all of it. The log names the file."
        "Nothing is lost, and the node goes on with what it holds. It gets no new replica until it has room for these rows, is started again, or a day has passed. A replica that was on its way there goes to another node. Where there is none, or where the replica votes already and has fallen behind, the copy is tried again and again."
        "Make room or enlarge the disk, or add a node. A replica that has fallen behind needs room for the copy beside its old rows."
    }
    Error STALLED "OL-S016" "the node has stalled" {
        "One step of its log, of a runner or of following the catalog has taken longer than `storage.stall_after`. As a rule the disk does not answer."
        "Nothing acknowledged is lost. In a cluster others lead meanwhile, and the node counts as silent: after `placement.replace_after` they get its replicas. What has no other replica waits. It goes on by itself when the step ends."
        "Look at the disk, or the storage network, and at the kernel's log. If the disk is only slow at times, raise `storage.stall_after`."
    }
}

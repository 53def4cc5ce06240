//! `OL-4xxx`: the node could not do it now, or cannot say whether it did.
//!
//! The difference between 4001 and 4002 is the one that matters to callers: after the first,
//! nothing happened; after the second, something may have.

super::codes! { AVAILABILITY_CODES
    Error UNAVAILABLE "OL-4001" "not available now, nothing happened" {
        "The partition that the request needs is not ready: it is starting, stopping, has no leader, or waits for a replica because its witness is full (OL-4011)."
        "Nothing was changed; the request may be sent again at once."
        "Retry with a growing pause. If it lasts, look at `outlast status`."
    }
    Error OUTCOME_UNKNOWN "OL-4002" "the outcome is not known" {
        "The request was on its way into the log when the partition stopped, changed its leader or ran out of time."
        "It may or may not take effect. A retry with the same id (an instance's id, or for ten minutes an `Idempotency-Key`, which the API of Durable Functions does not read) is never carried out twice, unless it or the first attempt may be queued: what is queued can be sent after its key is forgotten."
        "Retry with the same id, or look at the instance before sending something that must not happen twice."
    }
    Error STOPPING "OL-4003" "the node is stopping" {
        "The node was told to stop and takes no new requests."
        "Nothing was changed."
        "Send the request again when the node is back, or to another node."
    }
    Error NOT_READY "OL-4004" "the node is not ready yet" {
        "The node is still opening its data, or replaying what came after the last checkpoint."
        "Nothing was changed; nothing is lost."
        "Wait for /readyz. The log says how far it is."
    }
    Error PARTITION_HALTED "OL-4005" "a partition has stopped for safety" {
        "A partition met a state that must not be: an entry of its log that cannot be applied, data that contradicts itself, or rows that differ from those of most other replicas. The log line has the partition and the position."
        "This partition stops on this node, with its state as it was; the others go on. Nothing acknowledged is discarded."
        "Keep the data directory as it is, run `outlast doctor`, and report the defect with the log lines around this one."
    }
    Error OVERLOADED "OL-4006" "the node has too much to do" {
        "More requests wait than the node may hold, or this one has waited too long for its turn: behind large values, lists or purges of many, or for checkpoints that the disk does not keep up with."
        "This request was refused before anything happened."
        "Retry with a growing pause; look at `outlast status`, and at the fsync times and `outlast_rows_unstored_bytes` in /metrics."
    }
    Error INTERNAL "OL-4007" "a defect in the server" {
        "The server met a case that its authors believed impossible while it worked on this request."
        "This request failed; its outcome is not known. Other requests are not affected."
        "Report the defect with the log lines around it."
    }
    Warning REPLICA_GIVEN_UP "OL-4008" "a damaged replica is replaced" {
        "What a node holds of a partition is damaged, or differs from what most other replicas hold. The other replicas go on, and this one is taken out of their group."
        "Nothing is lost. A node, this one or another, gets a copy of the rows from the others; until then the partition survives one loss less."
        "Look for the cause: the disk, the memory, or a defect. The damaged rows are kept as `tables/*.damaged` in the data directory; remove them when they are of no use any more."
    }
    Error NOT_SERVING "OL-4009" "the node hears too few seeds and serves nobody" {
        "Nodes serve only while more than half of the seeds, the nodes that hold the catalog, let them. This node has heard too few of them for `serving.lease`: they are down, or it is cut off."
        "It leads no partition until it hears them again. Requests wait 15 seconds, or up to 45 where their deadline allows, and are refused then, with nothing changed. Workers and clients are asked to connect again, so that a balancer can take them elsewhere. Nothing acknowledged is lost, and everything goes on by itself."
        "Bring the seeds back, or the network: `outlast status` on this node names those that are missing. Where the second of two nodes was lost while the first was drained, resume the first and let another join."
    }
    Error HISTORY_OVER "OL-4010" "a replica's history is over" {
        "A partition has begun a new history without this replica, which was given up as lost, and has come back. The log line names the partition."
        "The replica is closed and serves nobody. What it alone had is not in the new history; its files stay as they are."
        "Keep the data directory until it is clear that nothing in it is missed."
    }
    Error WITNESS_FULL "OL-4011" "a witness holds as much of the log as it may" {
        "A replica that keeps rows lags behind, or its node is down. The witness keeps every entry of the partition's log that it lacks, and has reached three quarters of `node.witness_bytes_max`; the rest is for what is under way. The log line names the partition."
        "The partition goes on where most of its other replicas do without the witness; else it takes no new work, and can still be read. Nothing acknowledged is lost."
        "Bring the node back that is down (`outlast node list`). If it is gone for good, let another join at its site, which takes its place. To go on meanwhile, or if the rest has been used up too, set `node.witness_bytes_max` higher and start the witness again."
    }
    Warning REPLICA_BLANK "OL-4012" "a damaged replica begins blank" {
        "The log of this replica is damaged, and its partition has no leader that could replace it. Another replica has shown that it has all that this one had."
        "Nothing is lost. This replica gives up what it has and gets everything from the next leader. Until then its vote counts only with more than a majority: of three replicas, all must be there."
        "Start the partition's other nodes if they are down, and look for the cause: disks, memory, power. The old rows are kept as `tables/*.damaged` in the data directory."
    }
    Error ROWS_DISPUTED "OL-4013" "replicas differ, and nobody knows which is right" {
        "Two replicas have come to different rows with the same entries, and no majority agrees with either: the third is a witness, is down, or differs too. Or their logs have forked: most nodes were put back to older copies, and another has kept what they lost. The log line names the partition."
        "The partition goes on with its leader's rows. If those are the wrong ones, so may its answers be. After a fork it lacks steps that were acknowledged, and the replica that has them does not follow. Nor is it removed, so no new one of that partition opens on its node."
        "Where two nodes lead a partition, stop the one that was put back. If most nodes were put back, stop the one that was not and copy its data directory; to give up what only it has, start it once with `OUTLAST_PLACEMENT__DISCARD_FORKED=true` and rebuild those of its replicas that are still named. Otherwise start the third replica's node if it is down: it decides. Else look for the cause (memory, disk, different versions), have the replica that you trust lead (`outlast partition move-leader`), and make the other anew (`outlast partition rebuild`)."
    }
    Warning ONE_DOMAIN "OL-4014" "one fault domain has all of a task hub" {
        "All nodes name the same fault domain, or are in one of those that the task hub is to survive the loss of. Somebody has accepted that, or it came about later."
        "Everything goes on. With that domain the task hub stops, and its data may go."
        "Add nodes in two other fault domains (`location.fault_domain`): replicas move there by themselves. `outlast cluster plan` says what is survived."
    }
    Warning LOCK_BROKEN "OL-4020" "the cluster's lock was broken" {
        "The cluster was changed only by plans, until somebody broke the lock in an emergency. Task hubs and nodes may be otherwise than the file says."
        "Everything goes on. Whoever may change task hubs and nodes does so without a plan."
        "Look who and why: `outlast audit list`. Then compare with `outlast cluster apply FILE`, which locks it again."
    }
    Error NO_REPLICA_HERE "OL-4021" "this node has no replica to read from" {
        "Somebody wanted to read what this node has, without asking who leads, and it has no replica of a partition that the answer needs. The message says which."
        "Nothing was read. Other nodes have replicas of that partition."
        "Ask one of them: `outlast partition show HUB PARTITION` names them. Or read without `--local`, which asks the leader wherever it is."
    }
    Error DATA_TOO_OLD "OL-4022" "what this node has is too old" {
        "Somebody wanted to read what this node has, at most of some age, and it may be older: the node is cut off from the partition's leader, there is none, or the replica has not caught up. In a healthy cluster the age is a few seconds."
        "Nothing was read."
        "Read without `--max-age`, if old data is better than none, and look at the age in the answer. `outlast status` says who is missing."
    }
    Warning CREDENTIAL_ENDS "OL-4023" "a credential ends soon" {
        "The time for which a credential was made is over in less than two weeks; the message says whose."
        "Everything goes on until then. From then on its workers and clients are refused (OL-2070)."
        "Create another one (`outlast credential create`) with the `--app` that `outlast credential list` shows for this one, give it to who uses this one, then revoke the old one."
    }
    Error QUEUE_FULL "OL-4030" "no more writes are queued" {
        "A write that no leader could be reached for was to be queued, and this node has 10,000 of them, or 64 MiB, already."
        "This write was not carried out and is not queued. Those that are queued stay, and are sent when their partitions are led again."
        "Bring the missing nodes back: `outlast status` names them. Or send it to another node, which has a queue of its own."
    }
    Error QUEUE_BROKEN "OL-4031" "the queued writes of this node cannot be read or written" {
        "The file `queued.redb` in the data directory is damaged, or writing to it has failed. The message says why."
        "Nothing is queued on this node, and what was queued is not sent. The file stays as it is; all else goes on."
        "Look at the disk, and start the node again. If the file is damaged, move it away: what was in it has to be asked for again."
    }
    Warning QUEUED_UNDECIDED "OL-4032" "a queued write may have been carried out" {
        "A write was sent, the leader was lost before it answered, and nobody could be asked again for five minutes. After that a partition may not know the write again."
        "It waits, and so do later queued writes for the same instance: sent again by itself, it might be done twice."
        "Look at the instance. Then `outlast node queued send NUMBER` if it was not carried out, or `outlast node queued drop NUMBER` if it was."
    }
    Warning ANSWERS_UNREAD "OL-4033" "a connection that does not read its answers was closed" {
        "Large answers that their callers had not read took all the 256 MiB that an address has for them. This connection left one unread for 30 seconds while others waited."
        "Its open calls have failed, as when a cable is pulled. Nothing that was acknowledged is lost."
        "Look for clients that stand still, or ask for many large values at once over a slow line. Ask without inputs and outputs where they are not needed."
    }
    Warning OTHERS_IN_ERROR "OL-4034" "other nodes are in error" {
        "Another node, or a watchdog, has reported an error of that node: a full disk, a halted partition, a replica that differs."
        "This node may serve as always, while the cluster survives less than it should. What a node says of itself stands for up to 25 seconds after it is over."
        "`outlast health show` says what was reported."
    }
    Warning QUEUED_REFUSED "OL-4035" "a queued write was refused" {
        "A write that this node had queued has reached its partition, which does not take it. The message says which, and why."
        "It is not carried out and not sent again, although its caller was told that it is queued. Later writes of its instance go on."
        "Send it anew if it is still wanted. `outlast node queued list` has the last thousand writes that have ended."
    }
}

//! Codes `OL-806x`: dictionaries, queues and stateful services.

super::codes! { STATEFUL_CODES
    Error TRANSACTION_CONFLICT "OL-8060" "transaction conflicts with another write" {
        "A key or queue head no longer has the version that the transaction read."
        "None of the transaction's operations was applied."
        "Read the values again and send a new transaction, with a new idempotency key."
    }
    Error PROCESS_FENCED "OL-8061" "process is no longer the partition's active process" {
        "The transaction's fencing token is stale: the lease expired or was released, or the partition was restored or recovered."
        "None of the transaction's operations was applied. Another process may be active."
        "Stop working on the partition, discard cached state, and acquire the active role again."
    }
    Error TRANSACTION_TOO_LARGE "OL-8062" "transaction is too large" {
        "A transaction may have 512 operations and 1 MiB of names, keys and values. One value may have 256 KiB."
        "None of the transaction's operations was applied."
        "Split the transaction, or spread a large value over several keys."
    }
    Error DICTIONARY_KEY_NOT_FOUND "OL-8063" "dictionary key not found" {
        "The dictionary has no such key in the selected partition. Without a partition or partition key, that is partition 0."
        "Nothing was changed."
        "List the keys of all partitions with `outlast dictionary list NAME`."
    }
    Error QUEUE_EMPTY "OL-8064" "queue is empty" {
        "The queue has no items in the selected partition. Without a partition or partition key, that is partition 0."
        "Nothing was changed."
        "List the queues of all partitions with `outlast queue list`."
    }
    Error ACTIVE_ROLE_HELD "OL-8065" "partition has another active process" {
        "Another process holds the lease on the partition's active role."
        "The caller remains a standby."
        "Try again later. The role becomes free when its holder releases it or stops renewing it."
    }
    Warning VOLATILE_STATE_LOST "OL-8066" "restart discarded the node's volatile replicas" {
        "A volatile task hub keeps its replicas only in memory, and this node has restarted."
        "A partition that still has a quorum rebuilds the replica and loses nothing. Other partitions are recovered automatically, with data loss. On a standalone node the hub starts empty."
        "Wait until `outlast health show` is ok before you restart another node. `outlast recovery list` shows any loss."
    }
    Error VOLATILE_HUB_NOT_BACKED_UP "OL-8067" "volatile task hub cannot be backed up" {
        "The task hub was created with `--volatile`, so its state is never written to a disk or a backup store."
        "Nothing was changed."
        "Keep data that needs a backup in a task hub without `--volatile`."
    }
}

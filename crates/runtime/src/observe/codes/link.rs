//! Codes `OL-603x`: linked clusters.

super::codes! { LINK_CODES
    Error HUB_ON_STANDBY "OL-6030" "another cluster owns the task hub" {
        "This cluster is the standby of a linked task hub."
        "Nothing was changed. Workers may stay connected, and receive work once this cluster takes over."
        "Send the request to the owner's address, which is in the message and in `outlast link status`."
    }
    Error LINK_UNCONFIRMED "OL-6031" "ownership of the task hub is unconfirmed" {
        "The node cannot read the hub's ownership record in the backup store, and it has restarted or `link.lease` has expired."
        "It does not serve the hub, because the standby may have taken over. Other hubs are not affected."
        "Restore access to the store. If you are sure that the standby has not taken over, run `outlast link delete HUB --force`."
    }
    Error LINK_NOT_FOUND "OL-6032" "link or receipt not found" {
        "The task hub has no link in this cluster, or its link has no such receipt. A link keeps its last ten."
        "Nothing was changed."
        "List links with `outlast link status`. Create one on the standby with `outlast link create HUB --from URL`."
    }
    Error LINK_REFUSED "OL-6033" "operation is refused for a linked task hub" {
        "The operation does not fit this cluster's role or the link's state. A linked hub also cannot be deleted or replaced, and its backup cannot be moved or disabled."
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
}

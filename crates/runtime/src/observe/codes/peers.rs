//! `OL-5xxx`: between the nodes of a cluster.
//!
//! When a handshake fails, both nodes log the same code and which side rejected it.

super::codes! { PEER_CODES
    Warning PEER_UNREACHABLE "OL-5001" "peer is unreachable" {
        "This node could not connect to another node. The message includes the address and the cause."
        "No data is lost. Partitions stay available while they have a quorum. This node retries at least every two seconds."
        "Check that the peer is running, that its address is correct from this machine (set `peers.moved` if all nodes have moved), and that firewalls allow its peer port (`peers.listen`). If the port responds, the path may drop large packets: test with `ping -M do -s 1472` and lower the MTU."
    }
    Warning PEER_LOST "OL-5002" "peer connection was lost" {
        "The connection to another node broke, or received nothing for `peers.failure_timeout`."
        "No data is lost. The node reconnects immediately and retries messages that were in flight."
        "If the peer was not stopped on purpose, check its log and the network between the two nodes."
    }
    Warning PEER_DETOUR "OL-5003" "peer traffic is relayed through another node" {
        "Two nodes cannot connect directly, so a third relays their traffic, which stays encrypted end to end."
        "The cluster keeps working, with higher latency between the two nodes. They retry the direct connection every few seconds."
        "Check routes, firewalls and tunnel MTUs between the two nodes, and that `peers.advertise` is reachable from every node."
    }
    Warning LINKS_SLOW "OL-5004" "node's network links are slow" {
        "A majority of seed nodes took half a second or more to respond to this node, five times in a row."
        "No data is lost. The node transfers leadership where the other replicas form a quorum and one is at the hub's owner site. Workers and clients connected to this node remain slow."
        "Check for packet loss, a degraded or saturated link, and CPU overload. `outlast node drain NAME` moves the node's replicas away."
    }
    Warning REPLICA_IN_DOUBT "OL-5005" "replica is recovering: its log tail is unverified" {
        "The replica may have lost acknowledged entries. Either its node stopped during a WAL write, which is indistinguishable from corruption of the last record, or the replica was wiped."
        "Until a leader brings it up to date, a Raft election that needs its vote needs a larger quorum: three of three, or four of five."
        "No action is needed if the partition elects a leader. Otherwise restore the other replicas' nodes. Only if one is permanently lost: (1) stop this node; (2) run `outlast doctor --force-end-recovery`, which explains the risk; (3) start the node."
    }
    Error PEER_NOT_TRUSTED "OL-5010" "peer certificate is not signed by the cluster CA" {
        "In a peer handshake, a node presented no certificate, or one not signed by the CA that the other node trusts."
        "The connection was rejected. Nothing was changed."
        "Check whether the nodes belong to different clusters, or `DATA_DIR/cluster` holds another cluster's files. Correct the address, or join the node to this cluster. After `outlast cluster create-ca`, run `outlast cluster install-ca` on every node."
    }
    Error PEER_CLOCK "OL-5011" "peer certificate is expired or not yet valid" {
        "A node's certificate is outside its validity period, according to the clock of the verifying node."
        "The connection was rejected. Nothing was changed."
        "If the certificate has expired, make sure a node with the CA key (`DATA_DIR/cluster/ca.key`) is running and reachable; renewal and reconnection then take seconds. Otherwise check both clocks: certificates are valid from a week before they are issued, for ten years."
    }
    Error PEER_OTHER_CLUSTER "OL-5012" "peer belongs to another cluster" {
        "Two nodes with different cluster ids tried to connect. The message includes both ids."
        "The connection was rejected. Nothing was changed."
        "Correct the address that points to the wrong cluster. A data directory cannot be moved between clusters."
    }
    Error PEER_OTHER_NODE "OL-5013" "peer has an unexpected node id" {
        "A node's id does not match its certificate or the catalog's entry for its address. Alternatively, a joining node reached a node other than the one that issued its token."
        "The connection was rejected. Nothing was changed."
        "Correct the node's address (`peers.advertise`), or restore its own files in `DATA_DIR/cluster`. To join, create the token on a node that is reachable at its advertised address."
    }
    Error PEER_VERSION "OL-5014" "peer protocol versions are incompatible" {
        "Two nodes run releases that share no peer protocol version. The message includes both versions."
        "The connection was rejected. Partitions stay available while a quorum of their replicas can communicate."
        "Upgrade the older node. Only adjacent releases are compatible: from an earlier one, restart all nodes with the new binary."
    }
    Error PEER_TWICE "OL-5015" "duplicate node identity" {
        "Two processes with the same node identity connected to one peer, or each to a different peer."
        "The second process is rejected while the first is alive. If they connected to different peers, the one connected to the higher node id is rejected while the other is reachable. Nothing was changed. This can appear briefly after a machine crash, until the old session times out."
        "Wait a few seconds: a restarted node is admitted, and a clone stops with OL-5280. If this lasts, stop the process with the copied data directory and never restart it."
    }
    Error PEER_NONSENSE "OL-5016" "invalid data on a peer connection" {
        "A peer connection carried another protocol, or an oversized or malformed message."
        "That connection was closed. Nothing was changed."
        "Check what connects to the peer port, such as a scanner, health check or misconfigured client. Only cluster nodes should use it."
    }
    Error PEER_REMOVED "OL-5017" "removed node tried to connect" {
        "A node that was permanently removed from the cluster connected. Node ids are never reused."
        "Peers reject the node. It stops serving, voting and granting node leases, and queues no writes. The file `cluster/expelled` keeps it so after a restart. Its data is unchanged."
        "On the removed node, check `outlast node queued list` and resubmit any pending writes to another node, then stop it. To reuse the machine, join it as a new node with an empty data directory."
    }
    Warning PEER_MISUNDERSTOOD "OL-5018" "peer message cannot be decoded" {
        "A peer sent a request, response or worker filter that this node cannot decode. The log line names the peer and the cause."
        "The connection stays open. The request is rejected, the response is treated as lost, or the worker receives no work from this node."
        "Compare the two nodes' releases. If they are the same or adjacent, report a bug."
    }
    Error JOIN_TOKEN_INVALID "OL-5020" "join token is invalid" {
        "The token is mistyped, was not issued by this cluster, or was already used by another node."
        "The node was not admitted. Nothing was changed."
        "Create a token with `outlast cluster token` on a node that has the CA key. Each token admits one node."
    }
    Error JOIN_TOKEN_EXPIRED "OL-5021" "join token has expired" {
        "The token has expired according to the clock of the node that checked it."
        "The node was not admitted. Nothing was changed."
        "Create a token with `outlast cluster token`. If the old one should still be valid, check both machines' clocks."
    }
    Error IDENTITY_EXISTS "OL-5022" "data directory already belongs to a cluster" {
        "`outlast cluster init` or `--join` was given the data directory of a cluster member. The message names the node and the cluster."
        "Nothing was changed."
        "To start the existing node, omit `--join`. To create a new node, use an empty data directory; identities are never reused."
    }
    Error IDENTITY_UNUSABLE "OL-5023" "node identity is missing or corrupt" {
        "A file in `DATA_DIR/cluster` is missing, corrupt or inconsistent with the others. The message names it."
        "Nothing was started or changed."
        "Restore the file from a backup of the same directory. If only a key or certificate is lost, run `outlast cluster create-ca`, then `outlast cluster install-ca` on every node (with `--keep-key` on one or two). Otherwise join under a new name with an empty data directory, then remove the old node with `outlast node decommission --force`. Only on a founding node that never had peers can you delete `cluster` and `log/owner` instead."
    }
    Error NO_IDENTITY "OL-5024" "data directory has no cluster identity or CA key" {
        "A cluster command was given the data directory of a node that is not in a cluster or does not have the CA key."
        "Nothing was changed."
        "Select the node's directory with `--data DIR`. If no cluster exists, create one with `outlast cluster init`, and create join tokens on that node. If that node is lost, copy a backup of its `cluster/ca.key` here, or create a new CA with `outlast cluster create-ca`."
    }
    Error JOIN_REFUSED "OL-5025" "cluster rejected the joining node" {
        "The token is valid, but the node's name is taken or invalid, its address is invalid, or the catalog did not respond. The message gives the reason."
        "The join is safe to retry, and the token remains valid for this node."
        "Fix the cause and join again with the same token."
    }
    Error JOIN_DATA_EXISTS "OL-5026" "cannot join: the data directory contains data of a standalone node" {
        "`--join` was given a data directory that a single-node deployment has used."
        "Nothing was changed. The existing data would conflict with the cluster's."
        "Join with an empty data directory. To keep the data, make it a new cluster with `outlast cluster init`."
    }
    Error DATA_GONE "OL-5027" "node has an identity but its WAL is missing or replaced" {
        "`DATA_DIR/cluster` shows that the node has run before, but its write-ahead log (WAL) is missing or is a different one. A disk was wiped or replaced, or files were moved."
        "The node did not start. Rejoining without its Raft votes and log could lose committed data."
        "If the files were moved, move them back. Otherwise start with an empty data directory and `--join TOKEN --name NAME --rejoin`, then remove the old node with `outlast node decommission --force`."
    }
    Error CATALOG_OLDER "OL-5029" "catalog rollback detected" {
        "The catalog is older than a version this node has already seen: its leader, or a majority of seed nodes, was restored from an older copy. The log line names the leader."
        "This node ignores that catalog: it removes no task hubs or replicas and sends it no changes. A task hub whose id was reassigned is closed here until the next restart. The node resumes automatically when an up-to-date catalog responds."
        "After a cluster recovery, stop this node and run `outlast cluster recover apply` on it. If one node was restored, stop it so that the others elect an up-to-date leader, then join it under a new name with an empty data directory. If a majority were restored, this node may hold the only copy of the lost data: stop it, copy its data directory, and follow docs/operations/runbooks/restored-from-old-copy.md."
    }
    Error NODE_REFUSED "OL-5030" "catalog rejected the node's registration" {
        "The catalog rejected the node's name, address or domains: the name is taken, the node was removed, or a value is invalid. The log line gives the reason."
        "The catalog keeps the previous registration, so peers may not reach the node at its current address."
        "Correct the setting named in the log and restart the node. A removed node must join again with an empty data directory."
    }
    Warning CATALOG_SILENT "OL-5031" "catalog is unavailable" {
        "No catalog leader responds: a quorum of seed nodes is down or unreachable from this node."
        "Existing task hubs keep running while node leases last (OL-4009). Hubs cannot be created or changed, and nodes cannot join. Hub details come from a cache and show when it was last updated."
        "Find the disconnected nodes with `outlast recovery status`, then restore them or the network."
    }
    Warning PARTITION_LEADERLESS "OL-5032" "partitions have no leader" {
        "This node knows no Raft leader for some partitions of a task hub. An election is in progress, or they have lost quorum."
        "Requests for these partitions wait 15 seconds (up to 45 if their deadline allows) and are then rejected without effect. No acknowledged data is lost."
        "An election takes a second or two. If this persists, run `outlast recovery status`. A quorum must be running with free disk space, plus one more replica if a node has logged `OL-5005`."
    }
    Warning NODE_SILENT "OL-5033" "node is unresponsive" {
        "No peer can reach the node: it is down or isolated. A node whose WAL has failed (OL-S001) or stalled (OL-S016) also counts as unresponsive, even if it is reachable."
        "Its replicas are unavailable. After `placement.replace_after`, they are rebuilt on other eligible nodes, unless at least half of all nodes are unresponsive."
        "Restart the node, or repair its network or disk. If it is permanently lost and `outlast recovery status` shows no quorum loss, wait for its replicas to be replaced, then run `outlast node remove --force`. A three-node cluster needs a new node first; `outlast cluster plan` lists replicas without a destination."
    }
    Warning CATALOG_NOT_CACHED "OL-5034" "catalog cache is unwritable or corrupt" {
        "The node caches task hubs and nodes in `DATA_DIR/cluster/catalog` so that it can start while the catalog has no quorum. This file cannot be written or is corrupt."
        "There is no immediate effect. After a restart, the node would open no task hubs until it reaches the catalog."
        "Check the disk. The node rewrites the file at the next catalog change and at startup."
    }
    Error CLUSTER_VERSION_NOT_PERSISTED "OL-5039" "cluster version cannot be persisted" {
        "All nodes support a newer cluster version, but this node cannot write it to `DATA_DIR/log/format`. It must do so before accepting newer entries, to stop older releases from opening its data."
        "No data is lost. The node's replicas stay out of their Raft groups until the write succeeds."
        "Check the disk, and free space if it is full. A cluster member resumes automatically. A single-node deployment retries at its next start."
    }
    Warning LEASE_UNOWNED "OL-5040" "task hub is stalled: its owner site is down and it has not failed over" {
        "The site that owns the task hub is down, and failover is paused or no other site is eligible."
        "Orchestrations and entities make no progress. No data is lost, and clients can still start instances and send signals."
        "Restore the site, or run `outlast lease handover HUB --to SITE`. `outlast lease show HUB` shows how long failover is paused."
    }
    Warning OWNED_BY_EVERY_SITE "OL-5041" "task hub dispatches work to every site" {
        "Only nodes of cluster version 6 report this. The task hub's ownership is `every_site`."
        "Those nodes give work to workers of any app, also if the hub is restricted to one."
        "Finish the upgrade."
    }
    Warning RULE_WITHOUT_GRANT "OL-5042" "activity rule has no effect without a grant" {
        "A rule lets an activity run outside the owner site, but no worker there has a grant."
        "The activity runs only at the owner site. If its rule names another site, it waits."
        "Run `outlast lease grant HUB --site SITE`. To let all sites run all work, run `outlast lease ownership HUB every-site`."
    }
    Warning SITE_DRAINED "OL-5045" "site is drained" {
        "The site was drained, for example for maintenance. The task hub will not move there, even if its owner site fails."
        "The hub works normally, with one failover target fewer."
        "When the site is ready, run `outlast lease resume SITE`."
    }
    Warning RETURN_NOT_APPROVED "OL-5046" "task hub failback is awaiting approval" {
        "The task hub's preferred site is healthy again, and its policy requires approval before failback."
        "The hub keeps running at its current site."
        "Review `outlast lease show HUB`, then run `outlast lease approve HUB`."
    }
    Warning OWNER_WITHOUT_WORKERS "OL-5050" "task hub's owner site has no workers" {
        "No worker of the task hub is connected at the site that owns it, while workers stand by at another site."
        "Work waits and no data is lost. The hub fails over after its failure timeout, unless the message says what holds it."
        "Start a worker at the owner site, or move the hub with `outlast lease handover HUB --to SITE`."
    }
    Warning SEVERAL_APPS "OL-5051" "workers of several apps share a task hub's work" {
        "The task hub is not restricted to one app, and workers with different app identities receive its work. An app comes from the worker's credential, or from the `outlast-app` metadata."
        "A test or development worker may be running production work."
        "Pin the right app with `outlast lease handover HUB --app APP`. If all of these workers are legitimate, give them the same app."
    }
    Warning STANDBY_LACKS_VERSIONS "OL-5052" "standby site lacks orchestration versions that the owner runs" {
        "The owner's workers declare, or open instances use, an orchestration name or version that the filters of a standby site's workers exclude."
        "After a failover to that site, those instances would wait for a matching worker."
        "Deploy the missing versions at the standby site."
    }
    Warning STANDBY_OF_OTHER_APP "OL-5053" "standby workers belong to a different app than the owner's" {
        "No standby worker belongs to the task hub's app or, if none is pinned, to that of the owner's last worker. An app defaults to the name of the worker's credential."
        "The hub will not fail over to these workers if the owner's workers die."
        "Give the workers of all sites the same app, with `outlast credential create NAME --app APP`."
    }
    Warning BOOTSTRAP_WAITING "OL-5060" "empty node is waiting for its bootstrap peers" {
        "No member has admitted this node, and either a peer has not reported that it is empty, `bootstrap.create` is false, or `bootstrap.backup` records that these peers had a cluster."
        "The node is not ready and keeps trying. It creates no cluster, because a peer that does not respond may hold one."
        "Start every node in `bootstrap.peers`, and check DNS and the peer port. If a member refuses the node, the message gives the reason. If every peer is empty, mount the missing volumes, create an empty cluster with `outlast cluster bootstrap`, or restore the lost one as `outlast recovery status --config FILE` says."
    }
    Error BOOTSTRAP_SECRET "OL-5061" "bootstrap secret is unusable or does not match" {
        "`bootstrap.secret_file` is unreadable or too short, or a peer has another secret or none."
        "The empty node neither joins nor creates a cluster. Existing members are unaffected."
        "Give all nodes the same secret, for example from `openssl rand -hex 32`. Running nodes reread the file."
    }
    Error BOOTSTRAP_CONFLICT "OL-5062" "bootstrap peers contradict each other" {
        "The peers have different lists or belong to different clusters, the addresses do not reach one node each, or the first peer is a witness."
        "The empty node neither joins nor creates a cluster."
        "Give all nodes the same `bootstrap.peers`, with one address for each node that the node itself can also reach."
    }
    Warning BOOTSTRAP_BACKUP "OL-5063" "default backup cannot be enabled" {
        "The catalog leader cannot use the location in `bootstrap.backup`."
        "Task hubs without their own backup location are not backed up. The node retries at least once a minute."
        "Check the bucket, the nodes' credentials and their encryption key, and confirm with `outlast backup status`."
    }
    Warning BOOTSTRAP_CREATES "OL-5064" "empty nodes create a new, empty cluster" {
        "A node has created a cluster because every peer was empty, or `bootstrap.create` still permits that."
        "After the loss of all volumes, clients would use a cluster without their task hubs."
        "Set `bootstrap.create = false` on every node. If these nodes had a cluster before, stop them and mount its volumes, or run `outlast cluster restore`."
    }
    Error NODE_CLONED "OL-5280" "node is a clone" {
        "Another process with this node's identity stayed connected to the peers while they rejected this one. One of the two runs on a copied data directory or machine image."
        "The cluster continues with the other process. This directory lacks that one's Raft votes and acknowledgements, so the server has stopped, and the file `cluster/clone` keeps it from starting again. Its data is kept."
        "Join this machine under a new name, with an empty data directory. Only to recover a cluster that has since been lost, delete `cluster/clone`."
    }
}

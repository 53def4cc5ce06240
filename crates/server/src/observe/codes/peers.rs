//! `OL-5xxx`: between the nodes of a cluster.
//!
//! Of a refusal both nodes log the same code, and each says which side it was.

super::codes! { PEER_CODES
    Warning PEER_UNREACHABLE "OL-5001" "a node of the cluster cannot be reached" {
        "This node knows another one and its address, and no connection came about. The message has the address and the reason."
        "Nothing is lost. Partitions go on as long as a majority of their replicas reach each other; this node tries again at least every two seconds."
        "Look whether the other node runs, whether the address is right as seen from this machine (if all nodes have moved: `peers.moved`), and whether a firewall lets its peer port (`peers.listen`) through. If the port answers, the path may lose large packets only: try `ping -M do -s 1472`, and lower the MTU."
    }
    Warning PEER_LOST "OL-5002" "the session with a node has ended" {
        "The connection to another node broke, or nothing was heard over it for `peers.silence_max`."
        "Nothing is lost: what was on its way is sent again or asked for again. A new session is tried at once."
        "If the other node was stopped: nothing. Otherwise look at its log and at the network between the two."
    }
    Warning PEER_DETOUR "OL-5003" "a node is reached through another one" {
        "Two nodes do not reach each other, and a third hears both: it carries what they say, which stays encrypted between the two."
        "Everything goes on, with a longer way between the two. The straight way is tried again every few seconds and taken when it is there."
        "Look at the network between the two nodes: a route, a firewall, an MTU that is too large for a tunnel, or an address (`peers.advertise`) that is right for some and wrong for others."
    }
    Warning LINKS_SLOW "OL-5004" "the links of a node are slow" {
        "Five times in a row, most of the nodes that hold the catalog have taken half a second or more to answer this one."
        "Nothing is lost. It lets others lead, where they are a majority without it and the site that owns the hub has one of them. Workers and clients that are connected to it stay slow."
        "Look at its network: lost packets, a link that has fallen back to a lower rate or is full; and whether its processors are overloaded. `outlast node drain NAME` moves its replicas away."
    }
    Warning REPLICA_IN_DOUBT "OL-5005" "a replica cannot tell whether it has all that it acknowledged" {
        "Its node stopped in the middle of a write to the log, which looks the same as a last write that has rotted; or the replica was begun anew."
        "Until a leader has brought it up to date, an election that needs its vote needs more than a majority: all three of three, four of five."
        "Nothing, if its partition gets a leader. Otherwise bring back the nodes of the other replicas. Only if one is lost for good: stop this node, run `outlast doctor --end-doubt`, which says what that risks, and start it again."
    }
    Error PEER_NOT_TRUSTED "OL-5010" "the certificate of a node is not of this cluster's authority" {
        "Two nodes met, and the certificate of one of them was not signed by the authority that the other one trusts; or it showed none."
        "They do not speak with each other. Nothing was changed."
        "The nodes belong to different clusters, or one has files of another in `DATA_DIR/cluster`. Correct the address that leads to the wrong cluster, or join the node to this one. After `outlast cluster new-authority`, every node has to take it."
    }
    Error PEER_CLOCK "OL-5011" "a certificate is not good at this time" {
        "The certificate of a node is expired or not valid yet, by the clock of the node that looked at it."
        "The two nodes do not speak with each other. Nothing was changed."
        "Where it has expired, see that a node with the authority's key (`DATA_DIR/cluster/ca.key`) runs and can be reached: the other one gets a new certificate from it within seconds, and they meet again by themselves. Otherwise check the clock on both machines: certificates are good from a week before they are made, for ten years."
    }
    Error PEER_OTHER_CLUSTER "OL-5012" "a node belongs to another cluster" {
        "Two nodes met whose cluster ids differ. The message has both."
        "They do not speak with each other. Nothing was changed."
        "Correct the address that leads to the wrong cluster. A data directory of one cluster cannot be moved to another."
    }
    Error PEER_OTHER_NODE "OL-5013" "another node answered than was meant" {
        "A node says that it has one number, and its certificate or its address in the catalog says another one. Or a node that joins has reached another one than made its token."
        "The two nodes do not speak with each other. Nothing was changed."
        "Correct the node's address (`peers.advertise`), or put back its own files into `DATA_DIR/cluster`. To join, make a token on a node that is reached at its address."
    }
    Error PEER_VERSION "OL-5014" "two nodes have no version of the protocol in common" {
        "Two nodes of one cluster met whose programs are too far apart. The message has the versions of both."
        "They do not speak with each other. Nothing was changed; partitions go on as long as a majority of their replicas understand each other."
        "Bring the older node to a later version of the program. Versions next to each other work together."
    }
    Error PEER_TWICE "OL-5015" "two processes say that they are the same node" {
        "A node has a session with one process of another node, and a second process with the same identity came; or two nodes have met one of them each."
        "The second one is refused for as long as the first lives. Where two nodes have met one each, that of the node with the higher number is refused for as long as the other is heard. Nothing was changed. After a crash of the machine this can be seen for a moment, until the first session is given up."
        "If two are running, stop the one with the copied data directory and never start it again: a copy has promised things that the other does not know of. Give it an empty data directory and let it join as a new node."
    }
    Error PEER_NONSENSE "OL-5016" "somebody does not speak the protocol between nodes" {
        "Bytes came to or from the peer port that no node says: another protocol, a message that is too long, or one that cannot be read."
        "That connection was closed. Nothing was changed."
        "Look who connects to the peer port: a scanner, a health check or a wrong address. Only nodes belong there."
    }
    Error PEER_REMOVED "OL-5017" "a node that was removed wants to take part" {
        "A node connected that was taken out of the cluster for good. Its number is never used again."
        "The others do not speak with it. It is not ready, and queues no writes. Nothing was changed."
        "See by `outlast node queued list` whether it has queued a write before it knew, and give that to another node. Stop it. To use the machine again, give it an empty data directory and let it join as a new node."
    }
    Warning PEER_MISUNDERSTOOD "OL-5018" "what another node says makes no sense here" {
        "A node of this cluster sent a question, an answer or a worker's filter that this node cannot read. The log line names the node and the reason."
        "The session goes on. Such a question is refused, such an answer counts as lost, and such a worker gets no work from this node."
        "Compare the versions of the two nodes. If they are the same, or next to each other, this is a defect to report."
    }
    Error JOIN_TOKEN_INVALID "OL-5020" "a join token is not good" {
        "A node asked to join with a token that is mistyped, was never made here, or has been used by another node."
        "It was not let in. Nothing was changed."
        "Make a new one with `outlast cluster token` in the data directory of a node that has the authority's key; each token is for one node."
    }
    Error JOIN_TOKEN_EXPIRED "OL-5021" "a join token has expired" {
        "A node asked to join with a token whose time is over, by the clock of the node that looked at it."
        "It was not let in. Nothing was changed."
        "Make a new one with `outlast cluster token`, and check the clocks of both machines if it should still be good."
    }
    Error IDENTITY_EXISTS "OL-5022" "the data directory belongs to a cluster already" {
        "`outlast cluster init` or `--join` was given a data directory whose node is part of a cluster. The message names both."
        "Nothing was changed. The directory stays what it is."
        "To start the node as it is, leave out `--join`. To make a new node, use an empty data directory: an identity is never used twice."
    }
    Error IDENTITY_UNUSABLE "OL-5023" "the identity of the node cannot be used" {
        "A file in `DATA_DIR/cluster` is missing, damaged, or does not fit the others. The message names it."
        "Nothing was started or changed."
        "Put the file back from a backup of the same directory. Where only a key or certificate is gone, `outlast cluster new-authority` and then `outlast cluster take-authority` on every node, on one or two with `--keep-key`, make new ones. Otherwise join with an empty data directory and under another name, then `outlast node decommission --force` the old one. Only on a node that founded its cluster and never had others may `cluster` and `log/owner` be removed instead."
    }
    Error NO_IDENTITY "OL-5024" "the data directory belongs to no cluster" {
        "A command about a cluster was given the data directory of a node that is in none, or that does not have the authority's key."
        "Nothing was changed."
        "Name the node's directory with `--data DIR`. If there is no cluster yet, `outlast cluster init` makes the node in it the first one; tokens are made where that was done. If that node is lost, put a copy of its `cluster/ca.key` here; without a copy, `outlast cluster new-authority` makes another."
    }
    Error JOIN_REFUSED "OL-5025" "the cluster did not let the node in" {
        "The token was good, and the node was not admitted: its name is taken or not allowed, its address cannot be one, or the catalog did not answer. The message says which."
        "Nothing was changed that a repeat would not find again; the token is still good for this node."
        "Correct what the message names and join again with the same token."
    }
    Error JOIN_DATA_EXISTS "OL-5026" "the data directory holds the data of another life" {
        "`--join` was given a data directory in which a node has already run by itself."
        "Nothing was changed. What is in it would contradict what the cluster keeps."
        "Join with an empty data directory. To keep the data, let it become a cluster of its own: `outlast cluster init`."
    }
    Error DATA_GONE "OL-5027" "the data of a node is gone and its identity is still there" {
        "`DATA_DIR/cluster` says that the node has run, and the node log beside it does not exist or is not the one that it ran with: a disk was wiped or replaced, or files were moved."
        "The node did not start. With an empty log it would take part as if it had never promised anything, and what others rely on could be lost."
        "If the data is elsewhere, put it back. Otherwise join with an empty data directory and under another name (the address may stay), then `outlast node decommission --force` the old one."
    }
    Error CATALOG_OLDER "OL-5029" "the catalog that answers is older than one that was heard before" {
        "A node leads the catalog whose data directory was put back from an older copy, or most of the catalog's nodes were. The log line names it."
        "This node follows nothing that it says: no task hub and no replica is removed, and no change is sent there. A task hub whose number was given to another is closed here until the next start. It goes on by itself when a catalog answers that has all that it has heard."
        "If it is one node, stop it: the others elect one that has everything. Then join it anew, with an empty data directory and under another name. If most were put back, this node may have the only copy of what they lack: stop it, copy its data directory, and see \"Nodes are put back to copies\" in docs/howto/run-a-cluster.md."
    }
    Error NODE_REFUSED "OL-5030" "the catalog does not take what a node says of itself" {
        "A node has told the catalog its name, address and domains, and the catalog said no: another node has the name, the node was removed, or something is not allowed. The log line says which."
        "The node runs as the catalog knew it before; others may not reach it where it is now."
        "Correct the setting that the log line names and start the node again. A node that was removed joins anew with an empty data directory."
    }
    Warning CATALOG_SILENT "OL-5031" "the catalog is not heard" {
        "No leader of the catalog answers this node: too many of the nodes that hold it are down, or cannot be reached from here."
        "Hubs go on as they are; none can be created or changed, and no node can join. What is shown of hubs is what was heard last, with the time of that."
        "`outlast node list` and the log say which nodes have no session with this one. Bring them back, or the network."
    }
    Warning PARTITION_LEADERLESS "OL-5032" "partitions have no leader" {
        "This node hears of nobody who leads some partitions of a hub: an election is under way, or too many of their replicas are down."
        "Requests for these partitions wait 15 seconds for a leader, or up to 45 where their deadline allows, and are refused then, with nothing changed. Nothing acknowledged is lost."
        "An election takes a second or two. If it lasts, `outlast partition list HUB` says on which nodes the replicas are: a majority of them has to be up, with room on their disks; one more where a node has logged `OL-5005`."
    }
    Warning NODE_SILENT "OL-5033" "a node is silent" {
        "No node of the cluster hears it: it is down, or cut off. A node whose log has failed (OL-S001) or stalled (OL-S016) counts as silent too, though it answers."
        "Its replicas are missing until it is back. After `placement.replace_after` others take their place where there are nodes for them; not while half of all nodes or more are silent."
        "Start it again, or mend its network or disk. If it is gone for good, wait until its replicas are replaced (of three nodes, only once another has joined: `outlast cluster plan` says what has nowhere to go), then `outlast node remove --force`."
    }
    Warning CATALOG_NOT_KEPT "OL-5034" "what the catalog says is not kept" {
        "The node keeps what it heard last of task hubs and nodes in `DATA_DIR/cluster/catalog`, for a start at which the catalog has no majority. The file cannot be written, or is damaged."
        "Nothing is wrong now. At such a start this node would open no task hub until the catalog is heard."
        "Look at the disk. The file is written again with the next change of the catalog, and at the next start."
    }
    Error EDITION_NOT_NOTED "OL-5039" "the cluster's edition cannot be noted" {
        "All nodes know a later edition. A node notes that in `DATA_DIR/log/format` before it takes anything of that edition, so that no older version opens its data. The file cannot be written."
        "Nothing is lost. The node's replicas take no part in their groups until it can."
        "Look at the disk, and make room if it is full. A node of a cluster goes on by itself; one alone works meanwhile, and tries again at its next start."
    }
    Warning LEASE_UNOWNED "OL-5040" "nobody brings a task hub forward" {
        "The site that owns the task hub is gone, and it stays there: its failover is paused, or no other site can have it now."
        "Its orchestrations and entities wait. Nothing is lost, and clients may go on starting and signalling."
        "Bring the site back, or hand the task hub over: `outlast lease handover HUB --to SITE`. `outlast lease show HUB` says until when it stays."
    }
    Warning OWNED_BY_EVERY_SITE "OL-5041" "workers of every site are given a task hub's work" {
        "The task hub's policy is `every_site`: nothing keeps workers of different sites apart."
        "Whoever connects to it, anywhere, gets orchestrations and activities, a test machine too."
        "If that is not wanted: `outlast lease ownership HUB one-site`."
    }
    Warning SITE_DRAINED "OL-5045" "a site is not to have a task hub" {
        "The site was drained, for maintenance perhaps: the task hub does not go there, also when the site that owns it is lost."
        "Everything goes on, with one site less to turn to."
        "When the work there is done: `outlast lease resume SITE`."
    }
    Warning RETURN_NOT_APPROVED "OL-5046" "a task hub waits for approval to go back" {
        "The site that the task hub prefers is fine again, and its policy asks for a person's approval before it goes there."
        "Everything goes on where the task hub is now."
        "Look with `outlast lease show HUB`, then `outlast lease approve HUB`."
    }
}

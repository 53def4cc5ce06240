//! Codes `OL-8001` to `OL-8029`: hosted services.

super::codes! { HOSTING_CODES
    Error SERVICE_NOT_FOUND "OL-8001" "service or service instance not found" {
        "No service has this name, or it has no instance on that node."
        "Nothing was changed."
        "List services with `outlast service list`, and instances with `outlast service show NAME`."
    }
    Error SERVICE_CONFLICT "OL-8002" "the service's state does not allow this change" {
        "The service already exists, is deleted, is being upgraded or would have no node to run on, or the cluster has 100 services."
        "Nothing was changed."
        "Check it with `outlast service show NAME`."
    }
    Error HOSTING_DISABLED "OL-8003" "no node hosts services" {
        "Hosting is off by default, and no reachable node has enabled it."
        "Nothing was changed."
        "Set `hosting.enabled` and `hosting.user`, and restart the nodes. On a development machine, set OUTLAST_HOSTING__ENABLED=true and OUTLAST_HOSTING__ALLOW_SAME_USER=true."
    }
    Warning SERVICE_FAILING "OL-8004" "a service instance is failing" {
        "Its artifact could not be installed, or its process could not start, exited, exceeded its memory limit or failed its probe."
        "The node restarts it with a backoff of up to 30 seconds. If it keeps failing and another node is eligible, it moves there."
        "Read `outlast service logs NAME`. Fix the node, or deploy a correction with `outlast service upgrade`."
    }
    Warning SERVICE_SHORT "OL-8005" "a service has too few instances" {
        "A node runs at most one instance of a service, and too few nodes are eligible or reachable."
        "The other instances keep running. The missing ones start as soon as nodes are available."
        "Add or restart nodes with `hosting.enabled` and the required labels, port and memory, or use `outlast service scale`."
    }
    Warning SERVICE_SINGLE_INSTANCE "OL-8006" "a service has a single instance" {
        "Its instance count is 1."
        "It is unavailable during restarts and upgrades, and for `hosting.replace_after` when its node fails."
        "Run `outlast service scale NAME --instances 2`, or use -1 for every eligible node."
    }
    Warning HOSTING_NOT_ISOLATED "OL-8007" "hosted services are not isolated from the node" {
        "`hosting.allow_same_user` is set."
        "A service may be able to read the node's data and keys, and any local user to run programs as the node's user."
        "In production, set `hosting.user` and turn `security.trust_loopback` off instead."
    }
    Error SERVICE_DOWN "OL-8008" "a service runs nowhere" {
        "No node is eligible, or all instances are failing or on unreachable nodes."
        "The service does no work, and the cluster's health is `error`."
        "`outlast service show NAME` gives the cause for each node. To stop a service on purpose, scale it to 0."
    }
}

//! Codes `OL-81xx`: fault injection and drills.

super::codes! { FAULT_CODES
    Error FAULTS_DISABLED "OL-8100" "node does not accept faults" {
        "A node that the fault needs does not set `faults.enabled`."
        "No fault was injected."
        "Restart the named nodes with `faults.enabled = true` or OUTLAST_FAULTS__ENABLED=true."
    }
    Error FAULT_REFUSED "OL-8101" "fault is refused" {
        "The options do not fit the kind of fault, its target does not exist, or a precondition does not hold."
        "No fault was injected."
        "Follow the message. `outlast fault start --help` lists the options of each kind."
    }
    Error FAULT_UNSAFE "OL-8102" "fault is not safe now" {
        "The fault would cost a partition or the catalog its quorum, or a node or leader that it needs does not respond. Nodes under another fault count as down."
        "No fault was injected."
        "Check `outlast fault list` and `outlast health show`, and try again. To break a quorum on purpose, add --force."
    }
    Error FAULT_FAILED "OL-8103" "fault was not confirmed by a node" {
        "A node did not confirm the start or the end of a fault."
        "The fault was withdrawn on the reachable nodes. On the others it lasts until it expires."
        "Check `outlast fault list`. To end a network fault early, run `outlast fault stop` through a node on the other side."
    }
    Error FAULT_NOT_FOUND "OL-8104" "fault or drill not found" {
        "No fault or drill has this id. The catalog keeps the last 50 of each."
        "Nothing was changed."
        "List them with `outlast fault list --all` or `outlast drill list`."
    }
    Warning FAULT_ACTIVE "OL-8105" "an injected fault is active" {
        "An operator, a chaos run or a drill has injected a fault."
        "Other warnings may be its consequences. It expires automatically."
        "See `outlast fault list`. End it early with `outlast fault stop ID`."
    }
    Error DRILL_REFUSED "OL-8110" "drill or chaos run cannot proceed" {
        "The cluster is unhealthy, another drill or fault is active, or the cluster lacks something that this kind of drill needs."
        "There is no verdict. Any scratch hub is removed automatically."
        "Follow the message, and check `outlast health show` and `outlast drill list`."
    }
    Warning DRILL_OVERDUE "OL-8111" "a drill is overdue" {
        "A kind of drill last passed more than `drills.interval` ago, or the cluster has accepted faults for that long without any drill."
        "The recovery has not been shown to work with today's nodes and settings."
        "Run `outlast drill run`."
    }
    Warning DRILL_FAILED "OL-8112" "the last drill failed" {
        "The latest drill of a kind missed a pass mark."
        "A real disaster of this kind may take longer, or lose more, than you expect."
        "Read `outlast drill show ID`, fix the cause, and run the drill again."
    }
}

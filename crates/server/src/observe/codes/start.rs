//! `OL-1xxx`: settings, starting, stopping, this machine.
//!
//! Not here: what a disk does wrong (`storage`).

super::codes! { START_CODES
    Error PORT_IN_USE "OL-1001" "an address is in use" {
        "The node could not listen on an address from its settings, because another process listens there. The message names the address, its setting and, where the system tells, the process."
        "The node did not start. Nothing was changed, and the other process goes on."
        "Stop the other process, or choose another address: the message names the setting, and `outlast dev` has `--grpc` and `--http` for it. Two nodes on one machine need different addresses and different data directories."
    }
    Error BIND_REFUSED "OL-1002" "an address that others can reach was refused" {
        "A listen address is not a loopback address, and there is neither a certificate (`tls.certificate`) nor `security.insecure`. Or it is one of `grpc.listen_guarded` or `http.listen_guarded`, for which only a certificate will do."
        "The node did not start. Whoever can reach the address could read and change everything: nothing is encrypted and nobody is asked who they are."
        "Give it a certificate (`tls.certificate`, `tls.key`): then everybody who connects proves who he is; docs/operations/tls-and-authentication.md shows how. Unless it is an address of `listen_guarded`, there are two other ways. Listen on 127.0.0.1 or [::1]. Or, if the network in front of this machine lets only the right callers through, set `security.insecure = true`."
    }
    Error DATA_DIR_IN_USE "OL-1003" "the data directory is in use" {
        "Another process holds the lock on the data directory. The message names its process id where the system tells it."
        "The node did not start. Two processes on one data directory would destroy it, so the second one never opens it."
        "Stop the process that has it, or give this one another directory (`--data DIR`, `node.data_dir`). The lock goes away with its process; do not delete the lock file."
    }
    Error DATA_DIR_UNUSABLE "OL-1004" "the data directory cannot be used" {
        "The data directory cannot be created, opened or written. The message carries the system's reason."
        "The node did not start and nothing was changed."
        "Check that the path is right, that the user the node runs as may write there, and that the file system is mounted read-write. Where too many files are open, raise `ulimit -Hn`: each replica needs one. Where a file is too large, raise `ulimit -f`; where no thread starts, `ulimit -u` or the service's `TasksMax`."
    }
    Error CONFIG_UNREADABLE "OL-1010" "the configuration file cannot be read" {
        "The file given with `--config` does not exist or cannot be read."
        "The node did not start. No other file is tried in its place."
        "Check the path and its permissions; `outlast config show` shows what would be in force without a file."
    }
    Error CONFIG_SYNTAX "OL-1011" "the configuration file is not TOML" {
        "The configuration file cannot be parsed at the line that the message names."
        "The node did not start; no setting of the file was used."
        "Correct the line. Texts need quotes: `listen = \"127.0.0.1:4001\"`."
    }
    Error CONFIG_UNKNOWN "OL-1012" "there is no such setting" {
        "A key of the file, a variable `OUTLAST_SECTION__KEY` or a flag names a setting that does not exist."
        "The node did not start: a misspelt setting that is silently ignored would be found out at the worst time."
        "Correct the name; the message proposes the nearest one. All settings are in docs/reference/configuration.md."
    }
    Error CONFIG_VALUE "OL-1013" "a setting has a value that is not allowed" {
        "A value cannot be read or is outside its range. The message names the place, the setting and the range."
        "The node did not start."
        "Choose a value within the range. Sizes and times need a unit: `64MiB`, `5s`."
    }
    Error CONFIG_CONTRADICTION "OL-1014" "settings contradict each other" {
        "Each value for itself is allowed, but not all of them together. The message says which and why."
        "The node did not start."
        "Change one of the settings that the message names; `outlast config show --origin` says where each comes from."
    }
    Error ADDRESS_UNUSABLE "OL-1015" "an address cannot be opened" {
        "The system refused to listen on an address from the settings, for another reason than that it is taken. The message carries the reason."
        "The node did not start. Nothing was changed."
        "Check that this machine has the address, and that the user the node runs as may use the port (those below 1024 need a right)."
    }
    Error TLS_UNUSABLE "OL-1016" "the certificate cannot be used" {
        "A file of `tls.certificate`, `tls.key` or `tls.client_authority` cannot be read, is no PEM, or the key does not belong to the certificate. The message says which and why."
        "The node did not start: without a certificate nobody could be sure whom he speaks with."
        "Correct the file or the setting. `outlast cluster certificate` makes one that fits."
    }
    Warning SETTING_NAMES_NO_HUB "OL-1017" "a setting names a task hub that does not exist" {
        "`hubs.retention`, `events.hubs` or an `[events.NAME]` of this node names a task hub, and the cluster has others but none of that name. Capitals count."
        "If the name has a slip, the hub that was meant goes without the setting: its events are neither kept nor sent. While a name that is no hub's has a longer retention than `*`, nothing is purged by `*`."
        "Compare with `outlast hub list`; correct the setting and start the node again, or create the hub."
    }
    Warning PORT_SKIPPED "OL-1020" "a convenience address is taken" {
        "An address of `grpc.listen_if_free` is in use by another process."
        "The node runs without it; clients reach it at the addresses of `grpc.listen`."
        "Nothing, unless a program expects the node at this address: then free it and start the node again."
    }
    Warning INSECURE "OL-1021" "this node is open to others" {
        "`security.insecure` is set and the node listens without a certificate on an address that others can reach."
        "Whoever reaches it can read and change everything in it. Traffic can be read on the way."
        "Set `tls.certificate`, or make sure that only the right callers can reach the address, or listen on loopback."
    }
    Warning ACCEPT_FAILED "OL-1022" "connections cannot be accepted" {
        "The system has no memory for another connection, or only the file descriptors are left that the node keeps for its data."
        "Connections that are open go on; new ones wait or are closed until there is room."
        "Raise the hard limit of open files (`ulimit -Hn`, `LimitNOFILE=`), and look for clients that open connections without end."
    }
    Error LISTENER_ENDED "OL-1023" "a listener has ended" {
        "An address stopped taking connections although the node was not told to stop. The message carries the reason."
        "Nothing is lost. Nobody reaches the node at this address until it is started again."
        "Look at the reason, then restart the node."
    }
    Error TLS_NOT_RELOADED "OL-1024" "a new certificate was not taken" {
        "A file of `tls.certificate`, `tls.key` or `tls.client_authority` has changed, and what is in it cannot be used. The message says why."
        "The old certificate goes on, until it expires or the node is started again."
        "Correct the file; it is looked at again as soon as it changes."
    }
    Warning CERTIFICATE_ENDS "OL-1025" "a certificate ends soon" {
        "A certificate that this node shows ends within 30 days, or has ended. The message says which, and when."
        "Until then everything goes on. Afterwards other nodes do not speak with this one (`cluster/node.pem`), or clients and workers do not (`tls.certificate`). Nodes do not mind the end of the authority's own (`cluster/ca.pem`), programs that trust it do."
        "For clients: put a new one in its place, it is taken at once; `outlast cluster certificate` makes one. Nodes have theirs signed anew in its last year by a node with the authority's key (`DATA_DIR/cluster/ca.key`): start one, and see that the others reach it."
    }
    Error TASK_ENDED "OL-1026" "the node has stopped for a bug" {
        "Something that has to run for as long as the node does has ended by a mistake in Outlast. The message says what it said."
        "Nothing is lost. The node has handed over what it led and stopped, since it could not be relied on any more."
        "Start it again, and report the last lines of its log."
    }
    Warning CLOCK_JUMPED "OL-1030" "the clock jumped" {
        "The wall clock moved against the monotonic clock by more than half a second."
        "Nothing is lost. A jump ahead is not followed, so timers do not fire early; after a jump back, time goes a tenth slower until the clock has caught up."
        "Look at time synchronisation on this machine (chrony, systemd-timesyncd, a suspended virtual machine). If the new time is right, restart the node."
    }
    Warning DRAIN_TIMED_OUT "OL-1031" "the node stopped before all work had drained" {
        "Requests or work items were still open when `node.drain_timeout` ended."
        "Nothing acknowledged is lost: open work items are handed out again after the start. Callers whose requests were cut off do not know their outcome."
        "Nothing. Raise `node.drain_timeout` if turns and requests of this installation need longer."
    }
    Error CLOCK_WRONG "OL-1032" "the clock is wrong" {
        "More than half of the nodes that hold the catalog agree on the time, and the wall clock of this machine shows another, by more than a second."
        "Nothing is lost. Timers, schedules and the times in histories go by what those nodes say. Log lines and certificates still go by this machine's clock."
        "Look at time synchronisation on this machine (chrony, systemd-timesyncd, a suspended virtual machine). Nothing has to be restarted."
    }
    Warning LINES_LOST "OL-1033" "log lines were lost" {
        "Standard error took nothing for a while, and more lines came than are kept for it. The message says how many."
        "Only these lines are lost. The node has worked on, and the audit log is whole."
        "Look at what reads the node's standard error, or at the disk that it goes to."
    }
}

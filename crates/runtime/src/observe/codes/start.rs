//! `OL-1xxx`: settings, starting, stopping, this machine.
//!
//! Disk faults are in `storage`.

super::codes! { START_CODES
    Error PORT_IN_USE "OL-1001" "listen address is already in use" {
        "Another process is listening on a configured address. The message names the address, its setting and, if known, the process."
        "The node did not start. Nothing was changed."
        "Stop the other process, or change the setting named in the message (`--grpc` or `--http` for `outlast dev`). Two nodes on one machine need different addresses and data directories."
    }
    Error BIND_REFUSED "OL-1002" "listen address requires TLS" {
        "A listen address is not a trusted loopback address, and neither `tls.certificate` nor `security.insecure` is set. Addresses in `grpc.listen_tls` and `http.listen_tls` always require a certificate."
        "The node did not start. Without TLS and authentication, anyone who can reach the address could read and change all data."
        "Set `tls.certificate` and `tls.key`, which also enables authentication; see docs/operations/tls-and-authentication.md. Except for `listen_tls` addresses, you can instead listen on 127.0.0.1 or [::1], or set `security.insecure = true` if the network admits only trusted callers."
    }
    Error DATA_DIR_IN_USE "OL-1003" "data directory is locked by another process" {
        "Another process holds the lock on the data directory. The message includes its process id, if known."
        "The node did not start, because two processes sharing a data directory would corrupt it."
        "Stop the other process, or use another directory (`--data DIR`, `node.data_dir`). Do not delete the lock file: the lock is released when its process exits."
    }
    Error DATA_DIR_UNUSABLE "OL-1004" "data directory is not usable" {
        "The data directory cannot be created, opened or written. The message includes the operating system error."
        "The node did not start and nothing was changed."
        "Check the path, that the node's user may write to it, and that the file system is mounted read-write. If too many files are open, raise `ulimit -Hn`: each replica needs one. If a file is too large, raise `ulimit -f`. If a thread cannot start, raise `ulimit -u` or the service's `TasksMax`."
    }
    Error CONFIG_UNREADABLE "OL-1010" "configuration file cannot be read" {
        "The file given with `--config` does not exist or cannot be read."
        "The node did not start. It does not fall back to another file."
        "Check the path and its permissions. `outlast config show` lists the settings that apply without a file."
    }
    Error CONFIG_SYNTAX "OL-1011" "configuration file is not valid TOML" {
        "The configuration file has a syntax error at the line named in the message."
        "The node did not start."
        "Correct the line. Strings need quotes: `listen = \"127.0.0.1:4001\"`."
    }
    Error CONFIG_UNKNOWN "OL-1012" "unknown setting" {
        "A key in the configuration file, an `OUTLAST_SECTION__KEY` variable or a flag names a setting that does not exist."
        "The node did not start, so that a misspelled setting cannot go unnoticed."
        "Correct the name. docs/reference/configuration.md lists all settings, and CHANGELOG.md those that were renamed."
    }
    Error CONFIG_VALUE "OL-1013" "setting has an invalid value" {
        "A value cannot be parsed or is out of range. The message names its source, the setting and the allowed range."
        "The node did not start."
        "Use a value within the range. Sizes and durations need a unit: `64MiB`, `5s`."
    }
    Error CONFIG_CONTRADICTION "OL-1014" "settings conflict" {
        "Each value is valid, but the combination is not. The message names the settings and the conflict."
        "The node did not start."
        "Change one of the settings named in the message. `outlast config show --origin` shows the source of each value."
    }
    Error ADDRESS_UNUSABLE "OL-1015" "listen address cannot be bound" {
        "The operating system refused to bind a configured address, for a reason other than the address being in use. The message includes the error."
        "The node did not start. Nothing was changed."
        "Check that the address belongs to this machine and that the node's user may bind the port. Ports below 1024 are privileged."
    }
    Error TLS_UNUSABLE "OL-1016" "TLS certificate or key is invalid" {
        "The file in `tls.certificate`, `tls.key` or `tls.client_ca` is unreadable or not PEM, or the key has a passphrase, is of an unsupported kind or does not match the certificate. The message names the file and the cause."
        "The node did not start."
        "Correct the file or the setting. `outlast cluster certificate` issues a matching certificate and key."
    }
    Warning SETTING_NAMES_NO_HUB "OL-1017" "setting refers to an unknown task hub" {
        "`hubs.retention`, `events.hubs` or an `[events.NAME]` section on this node names a task hub that is not among the cluster's hubs. Names are case-sensitive."
        "If the name is misspelled, the setting does not apply to the intended hub, so its events are neither stored nor delivered. While an unknown name has a longer retention than `*`, the `*` rule purges nothing."
        "Compare the name with `outlast hub list`. Correct the setting and restart the node, or create the hub."
    }
    Warning PORT_SKIPPED "OL-1020" "optional listen address is in use" {
        "Another process is listening on an address in `grpc.listen_if_free`."
        "The node runs without that address. Clients can connect to the addresses in `grpc.listen`."
        "If a program expects the node at this address, free the address and restart the node. Otherwise no action is needed."
    }
    Warning INSECURE "OL-1021" "node is exposed without TLS or authentication" {
        "`security.insecure` is set, and the node listens without a certificate on an address that other machines can reach."
        "Anyone who can reach the address can read and change all data. Traffic is not encrypted."
        "Set `tls.certificate`, restrict the address to trusted callers, or listen on loopback."
    }
    Warning ACCEPT_FAILED "OL-1022" "node cannot accept connections" {
        "The system has no memory for another connection, or the only file descriptors left are those reserved for the node's data."
        "Open connections keep working. New connections wait or are closed until resources are available."
        "Raise the hard limit on open files (`ulimit -Hn`, `LimitNOFILE=`), and check for clients that leak connections."
    }
    Error LISTENER_ENDED "OL-1023" "listener stopped unexpectedly" {
        "A listener stopped accepting connections while the node was running. The message includes the cause."
        "No data is lost. The node is unreachable at this address until it restarts."
        "Fix the cause given in the message, then restart the node."
    }
    Error TLS_NOT_RELOADED "OL-1024" "TLS certificate reload failed" {
        "The file in `tls.certificate`, `tls.key` or `tls.client_ca` changed, and its new contents are invalid. The message includes the cause."
        "The previous certificate keeps working until it expires or the node restarts."
        "Correct the file. The node reloads it as soon as it changes."
    }
    Warning CERTIFICATE_ENDS "OL-1025" "certificate expires soon" {
        "A certificate that this node presents expires within 30 days or has expired. The message names the certificate and the date."
        "After it expires, peers (`cluster/node.pem`) or clients and workers (`tls.certificate`) reject this node. Nodes ignore the expiry of the CA certificate (`cluster/ca.pem`), but other programs that trust it do not."
        "For `tls.certificate`, replace the file, for example with `outlast cluster certificate`; the node reloads it immediately. Node certificates are renewed automatically in their last year by a node that has the CA key (`DATA_DIR/cluster/ca.key`): make sure one is running and reachable."
    }
    Error TASK_ENDED "OL-1026" "node stopped: a critical background task failed" {
        "A task that must run for the node's lifetime ended because of a bug in Outlast. The message includes its error."
        "No data is lost. The node transferred leadership of its partitions and shut down."
        "Restart the node, and report the bug with the last lines of its log."
    }
    Warning TASK_PANICKED "OL-1027" "background task panicked" {
        "A background task, such as a restore or a backup upload, hit a bug in Outlast. The message names the task."
        "No data is lost. The node restarts the task, which resumes from its stored progress. Health shows this until a minute after the last panic."
        "Report the bug with that node's log. If the panic repeats, cancel the operation or roll back the release."
    }
    Warning TASK_FAILING "OL-1028" "background task keeps failing" {
        "Every attempt of a background task has failed for at least 30 seconds. The message names the task and its last error."
        "Its work is delayed. The node keeps retrying, and the warning clears when an attempt succeeds."
        "Fix the cause in the message, such as an unreachable backup store or webhook, or a partition without a leader."
    }
    Warning CLOCK_JUMPED "OL-1030" "system clock jumped" {
        "The wall clock moved by more than half a second relative to the monotonic clock. Health shows this while it is more than a minute from log time."
        "No data is lost. The node ignores a forward jump, so timers do not fire early and retention deletes nothing early. Its time runs 10% faster or slower until it meets the wall clock."
        "Check time synchronisation on this machine (chrony, systemd-timesyncd, a suspended virtual machine). If the new time is correct, run `outlast node confirm-clock`."
    }
    Warning DRAIN_TIMED_OUT "OL-1031" "shutdown timed out with work in flight" {
        "Requests or work items were still in flight when `node.drain_timeout` expired."
        "No acknowledged data is lost: unfinished work items are redelivered after the restart. The outcome of interrupted requests is unknown to their callers."
        "Raise `node.drain_timeout` if your turns and requests need more time. Otherwise no action is needed."
    }
    Error CLOCK_WRONG "OL-1032" "system clock differs from cluster time" {
        "A quorum of seed nodes agrees on the time, and this machine's wall clock differs from it by more than a second."
        "No data is lost. Timers, schedules, retention, history timestamps and node certificates use cluster time. Log lines and checks of client certificates use this machine's clock."
        "Check time synchronisation on this machine (chrony, systemd-timesyncd, a suspended virtual machine). No restart is needed."
    }
    Warning LINES_LOST "OL-1033" "log lines were dropped" {
        "Writes to standard error blocked, and the log buffer overflowed. The message gives the number of dropped lines."
        "Only those lines are lost. The node kept working, and the audit log is complete."
        "Check the process or disk that receives the node's standard error."
    }
    Error LOCATION_UNUSABLE "OL-1040" "node's stored location cannot be read or written" {
        "`DATA_DIR/location.json` holds the node's site, domains and labels. It is corrupt, or the disk rejected the operation."
        "A node that cannot read the file does not start. One that cannot write it runs, but may return to its previous location at the next start."
        "Fix the disk or the permissions. If the file is corrupt, delete it and start the node once with all of its `location.*` settings."
    }
    Error MEMBER_WITHOUT_DATA "OL-1041" "node has cluster settings but no data" {
        "The node has a location or peer addresses, but its data directory is empty and it has no join token. Its volume may not be mounted."
        "The node did not start. As a standalone server it would have accepted writes that its cluster never sees."
        "Mount the volume or correct the path. After a disaster, `outlast recovery status --config FILE` prints the next command. If only this node's data is lost, add `--join TOKEN --name NAME --rejoin` with a token from `outlast cluster token --rejoin NAME`. For a new cluster, run `outlast cluster init` first; for a single server, add `--standalone`."
    }
    Warning TRACES_NOT_EXPORTED "OL-1050" "spans cannot be exported" {
        "The OpenTelemetry collector is unreachable, too slow or rejects the spans, or an `OTEL_*` variable is invalid."
        "Requests are not delayed. The node retries, and drops new spans while its queue is full."
        "Check the collector, `tracing.endpoint` and `tracing.protocol`: port 4318 usually takes `http/protobuf`, and 4317 `grpc`. If the queue fills under load, lower `tracing.sample_percent`."
    }
    Error CLOCK_UNCONFIRMED "OL-1200" "system clock is far past the last run" {
        "At startup the clock was more than `node.downtime_max` past the last time in the data directory, and no other seed node has confirmed it. Either the node was stopped that long, or the clock is wrong."
        "No data is lost. Timers, schedules and retention are held. Requests are served, and their times continue from the last run."
        "Check the machine's date. If it is wrong, correct it; the node continues by itself. If it is right, run `outlast node confirm-clock` before you start new work."
    }
    Warning LOG_TIME_AHEAD "OL-1201" "log time is ahead of the clock" {
        "A log has entries that are more than a minute later than this node's time. The clock is behind now, or it was ahead when they were written."
        "Log time never decreases, and runs 10% slower until the clock catches up. Until then, timers, starts and schedules with a fixed date are due too early."
        "If the clock is behind, correct it and run `outlast node confirm-clock`. Otherwise wait, or restore to a time before the clock was wrong: `outlast hub restore` for a task hub, `outlast cluster restore` for the catalog. A new task hub starts at the right time."
    }
    Warning CLEANUP_FAILED "OL-1280" "obsolete files cannot be removed" {
        "The node could not remove a staged file or an old version of a service. The message gives the path and the cause."
        "The files use disk space until a later cleanup removes them."
        "Check the owner and permissions of the directory, and that its file system is writable."
    }
}

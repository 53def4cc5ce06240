#!/bin/sh
# Wraps rustc for the workspace's crates in the gate.
#
# A crate's unit tests compile the crate a second time, and optimising that copy costs more than it saves. Cargo
# profiles cannot tell the two copies apart, so this script does.
case "$CARGO_PKG_NAME: $* " in
    # These tests enumerate crashes, seeds and model states.
    outlast-replication:*" --test "* | outlast-storage:*" --test "* | outlast-engine:*/tests/*" --test "*)
        exec "$@" -Copt-level=s -Cdebug-assertions ;;
    *" --test "*) exec "$@" -Copt-level=0 -Cdebug-assertions ;;
    *"/examples "*) exec "$@" -Copt-level=0 -Cdebug-assertions=off ;;
    # Integration tests rely on the assertions inside these libraries.
    outlast-engine:* | outlast-replication:*) exec "$@" -Cdebug-assertions ;;
    *) exec "$@" ;;
esac

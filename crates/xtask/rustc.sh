#!/bin/sh
# Wraps rustc in `cargo xtask test`. Cargo does not rebuild anything when this wrapper comes or goes.
#
# A crate's unit tests compile the crate a second time, and optimising that copy costs more than it saves. Cargo
# profiles cannot tell the two copies apart, so this script does.
case "$CARGO_PKG_NAME: $* " in
    # These tests enumerate crashes, seeds and model states.
    outlast-replication:*/tests/* | outlast-storage:*/tests/* | outlast-engine:*/tests/*) exec "$@" ;;
    *" --test "*) exec "$@" -Copt-level=0 ;;
    *) exec "$@" ;;
esac

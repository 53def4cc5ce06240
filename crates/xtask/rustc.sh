#!/bin/sh
# Wraps rustc in `cargo xtask test`. Cargo does not rebuild anything when this wrapper comes or goes.
#
# A crate's unit tests compile the crate a second time, and optimising that copy costs more than it saves. Cargo
# profiles cannot tell the two copies apart, so this script does.
case "$CARGO_PKG_NAME: $* " in
    # These tests enumerate crashes, seeds and model states.
    *" crates/replication/tests/"* | *" crates/storage/tests/"* | *" crates/engine/tests/"*)
        exec "$@" -Copt-level=s ;;
    *" --test "*) exec "$@" -Copt-level=0 -Cdebug-assertions ;;
    *"/examples "*) exec "$@" -Copt-level=0 ;;
    *) exec "$@" ;;
esac

#!/bin/sh
# Wraps rustc in `cargo xtask test`. Cargo does not rebuild anything when this wrapper comes or goes.
#
# A crate's unit tests compile the crate a second time, and optimising that copy costs more than it saves. Cargo
# profiles cannot tell the two copies apart, so this script does.
#
# $OUTLAST_CLIPPY is Clippy's driver, if it is installed. It compiles the tests and the samples and lints them in the same
# pass. The unit tests contain their crate, so that covers all code without two more passes over it.
case "$CARGO_PKG_NAME: $* " in
    # These tests enumerate crashes, seeds and model states.
    *" crates/replication/tests/"* | *" crates/storage/tests/"* | *" crates/engine/tests/"*)
        exec $OUTLAST_CLIPPY "$@" -Copt-level=s ;;
    *" --test "*) exec $OUTLAST_CLIPPY "$@" -Copt-level=0 -Cdebug-assertions ;;
    *"/examples "*) exec $OUTLAST_CLIPPY "$@" -Copt-level=0 ;;
    *) exec "$@" ;;
esac

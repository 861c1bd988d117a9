#!/bin/sh
# Cargo calls this in the place of rustc for the crates of the workspace: see src/coverage.rs.
case "$CARGO_CRATE_NAME" in
# Counters in the loops of these would make every run slow.
erasure | runtime | jepsen_like | build_script_build) exec "$@" ;;
# That includes `sim`: the asynchronous functions of a crate are compiled in the crate that awaits them.
*) exec "$@" -C instrument-coverage ;;
esac

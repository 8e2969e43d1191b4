# shellcheck shell=bash
# The tests of the Rust crates and of the simulator.

# Cargo's arguments for the optimized build. The long tests and the simulations share it.
optimized=(--locked --profile sim --package breaker-core --package breaker-agent --package breaker-sim)

# The programs of system tests that `cargo test` builds. Their ignored tests need root, a program or many seconds.
system_programs=(--test={abuse,allocations,cluster,hosts,one_host,conversation,open_files})

# With `--workspace`, every selection has the same features, so none rebuilds a crate.
cargo_test() {
  step cargo test --workspace --locked --no-fail-fast "$@"
}

check_rust() {
  if has_kind logic; then
    cargo_test --lib --bins --test={page_order,plateau,policy_keys,tidy,wire} -- "${arguments[@]}"
    cargo_test --doc -- "${arguments[@]}"
  fi
  ! has_kind system || cargo_test "${system_programs[@]}" -- "${arguments[@]}"
  if has_kind measurement; then
    use_external_programs
    build_libraries
    cargo_test --test measurement -- --test-threads 1 --nocapture "${arguments[@]}"
  fi
}

check_decisions() {
  step cargo test "${optimized[@]}" --no-fail-fast --test={failure_modes,properties,rules,program} -- \
    --include-ignored "${arguments[@]}"
}

# Runs the simulations $1, and compares their failures with tests/simulated/known-failures.txt.
simulate() {
  # Building a test too enables the same features as the long tests, which avoids a rebuild.
  step cargo build --quiet "${optimized[@]}" --bin breaker-sim --test program
  step python3 -u tests/simulated/main.py "$target/sim/breaker-sim" "$1"
}

check_simulations() {
  step python3 -m unittest discover --start-directory tests/simulated
  simulate "${arguments[0]:-gate}"
  first_example sim/README.md yaml >"$target/mine.yaml"
  "$target/sim/breaker-sim" run "$target/mine.yaml" >/dev/null
}

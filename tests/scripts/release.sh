# shellcheck shell=bash
# The checks that only a release needs.

check_long_tests() {
  step cargo test "${optimized[@]}" --no-fail-fast --lib --test policy_keys -- --ignored "${arguments[@]}"
}

check_scenarios() {
  simulate release
}

check_mutants() {
  simulate mutants
}

check_packages() {
  use_external_programs
  install_packages buildah:buildah dnsmasq:dnsmasq-base lintian:lintian runc:runc systemd-analyze:systemd
  use_kubernetes
  extract_release "$target/$last_release" LICENSE agent/packaging
  BREAKERD_RELEASED_CHART=$target/$last_release/agent/packaging/chart cargo_test --test kubernetes
  # Package the programs that those tests built, then install, upgrade and remove the package on this machine.
  use_cargo_tool cargo-deb
  step agent/packaging/try-deb "$(agent/packaging/build-deb dev)"
}

check_all_adapters() {
  run_adapters system --all "${arguments[@]}"
}

check_installation() {
  tests/scripts/installation "${arguments[@]}"
}

check_frameworks() {
  use_java_library
  test_spring -Pstrict,boot4
  test_drivers
  step maven --file client/java/kafka-tests -Pstrict "-Dbreakerd.programs=$target/debug" test
}

test_drivers() {
  local databases=tests/scripts/with-databases
  use_python_environment
  step "$databases" env -C client/python BREAKERD="$target/debug/breakerd" \
    python3 -m unittest tests.drivers tests.flask_postgres
  step "$databases" mvn --batch-mode --quiet --file client/java -Pstrict,drivers --projects drivers test
  use_node_library
  step env -C client/node/test/drivers npm ci --ignore-scripts
  step "$databases" npm test --silent --prefix client/node/test/drivers
  use_go
  step "$databases" go -C client/go/drivers test -count=1 -tags system .
  step "$databases" cargo test --quiet --locked --manifest-path tests/rust-drivers/Cargo.toml --target-dir "$target"
}

check_builds() {
  (build_client_features)
  build_go_elsewhere
  RUSTDOCFLAGS='-D warnings' step cargo doc --workspace --all-features --no-deps --locked
  # The fuzz targets get the workspace's versions. A check links nothing, so it needs no build of libFuzzer.
  cp Cargo.lock agent/fuzz/Cargo.lock
  CUSTOM_LIBFUZZER_PATH=$target/libfuzzer.a step cargo check --quiet --manifest-path agent/fuzz/Cargo.toml \
    --target-dir "$target" --config profile.dev.debug=false
  install_packages pkg-config:pkg-config
  pkg-config --exists openssl || install_packages libssl-dev:libssl-dev
  cp Cargo.lock agent/benches/reqwest/Cargo.lock
  step cargo clippy --quiet --manifest-path agent/benches/reqwest/Cargo.toml --target-dir "$target" -- -D warnings
}

# Each feature of the Rust client must build alone, and the library must compile for macOS.
build_client_features() {
  local features feature selected
  # The workspace builds the client with all its features, which hides a feature that depends on another one.
  features=$(sed -n '/^\[features\]/,/^\[[a-z]/s/^\([a-z_-]*\) = .*/\1/p' client/Cargo.toml)
  [ -n "$features" ] || fail "found no features in client/Cargo.toml"
  for feature in '' ${features/default/}; do
    step cargo clippy --quiet --locked --package breaker-client --no-default-features --features "$feature" -- -D warnings
  done

  # A check links nothing, so it needs no SDK. The command line is only for Linux. conda-forge has no
  # newer standard library for macOS, so the compiler is older than the workspace requires.
  use_rust_for_macos
  for selected in '' "$(grep -vxE 'default|cli' <<<"$features" | paste -sd ,)"; do
    RUSTFLAGS='-D warnings' step cargo check --quiet --locked --package breaker-client --no-default-features \
      --ignore-rust-version --features "$selected" --target aarch64-apple-darwin --target-dir "$target/macos"
  done
}

# The Go library must build for Windows and macOS, and work without Linux.
build_go_elsewhere() {
  local system go module
  use_scratch
  use_go
  for system in windows/amd64 darwin/arm64; do
    go=(env GOOS="${system%/*}" GOARCH="${system#*/}" go)
    for module in client/go{,/breakerdgrpc,/example}; do
      step "${go[@]}" -C "$module" build -o "$scratch/" ./...
      step "${go[@]}" -C "$module" vet -tags system ./...
    done
  done

  # WebAssembly gets the same files as those systems, and runs here. Its loader has little room for the environment.
  use_node
  step env GOOS=js GOARCH=wasm go -C client/go test -c -o "$scratch/tests.wasm" ./internal/othersystems
  step env -i PATH="$PATH" "$(go env GOROOT)/lib/wasm/go_js_wasm_exec" "$scratch/tests.wasm" -test.v | tee "$scratch/output"
  grep --quiet '^--- PASS' "$scratch/output" || fail "no test has run"
}

# shellcheck shell=bash
# The suites that combine the agent with several libraries, or with other programs. Their tests mostly wait, so several
# share each core.

check_conformance() {
  install_packages curl:curl openssl:openssl unshare:util-linux
  build_libraries
  cargo_test --test conformance -- --test-threads $((3 * $(nproc))) "${arguments[@]}"
}

check_external() {
  local options=(--test-threads $((3 * $(nproc))) "${arguments[@]}")
  use_external_programs
  cargo_test --test external -- "${options[@]}"
  cargo_test "${system_programs[@]}" -- --ignored "${options[@]}"
}

# Runs the suite for HTTP adapters with these arguments. See tests/adapters/README.md.
run_adapters() {
  install_packages ip:iproute2 openssl:openssl unshare:util-linux
  build_programs
  build_libraries
  [ -d "$built/aiohttp-3.12" ] || step pip install --quiet --no-deps --target "$built/aiohttp-3.12" aiohttp==3.12.15
  step cargo build --quiet --workspace --locked --features examples --example http_caller
  ln -sf "$target/debug/examples/http_caller" "$built/rust"
  step python3 -m unittest discover --start-directory tests/adapters
  step unshare --net --mount python3 -u tests/adapters/main.py --built "$built" --programs "$target/debug" "$@"
}

check_adapters() {
  ! has_kind system || run_adapters system "${arguments[@]}"
  ! has_kind measurement || run_adapters measurement --all "${arguments[@]}"
}

check_compatibility() {
  tests/scripts/compatibility "${arguments[@]}"
}

# shellcheck shell=bash
# The formatters, linters and type checkers.

# Clippy's arguments. `--all-targets` leaves out the test programs that `cargo test` builds only by name.
linted=(--locked --workspace --all-features --all-targets
  --test={compatibility,conformance,external,kubernetes,measurement,failure_modes,properties,rules,program})

# It installs nothing on the machine, and edits no source file.
check_quick() {
  step cargo fmt --all --check
  step cargo clippy "${linted[@]}" -- -D warnings
  step cargo test --workspace --locked --lib --bins --test tidy --quiet
}

# Runs the quickest first.
check_lint() {
  step diff <(git ls-files | cut -d/ -f1 | grep -v '^\.' | LC_ALL=C sort -u) \
    <(printf '%s\n' Cargo.lock Cargo.toml LICENSE README.md agent client sim tests)
  step cargo fmt --all --check
  step rustfmt --check --edition 2024 agent/fuzz/src/lib.rs agent/fuzz/fuzz_targets/*.rs \
    tests/rust-drivers/tests/drivers/main.rs agent/benches/reqwest/src/{lib,bin/*}.rs
  lint_shell
  (lint_dashboard)
  lint_python
  use_java
  step maven --file client/java --non-recursive checkstyle:check
  use_node_library
  step env -C client/node npm run --silent lint
  install_conda_programs
  step "$target/conda/bin/actionlint" .github/workflows/*.yml
  step "$target/conda/bin/cargo-deny" --locked check --config .ci/deny.toml licenses bans sources
  lint_go
  step cargo clippy "${linted[@]}" -- -D warnings
}

lint_shell() {
  local scripts
  install_packages shellcheck:shellcheck
  mapfile -t scripts < <(git grep --files-with-matches '^#!/usr/bin/env bash$' -- ':!*.md')
  step shellcheck --external-sources --check-sourced "${scripts[@]}"
}

lint_dashboard() {
  local tools=$target/node
  use_node
  # Both tools look for packages above the files that they check, so they get a copy.
  step npm install --prefix "$tools" --no-audit --no-fund --no-package-lock --ignore-scripts --loglevel error \
    @eslint/js@10.0.1 eslint@10.17.0 globals@17.16.0 typescript@7.1.2 uplot@1.6.32
  rm -rf "$tools/dashboard"
  cp -r agent/src/http/dashboard .ci/eslint.config.mjs "$tools"
  cd "$tools"
  step node_modules/.bin/eslint --max-warnings 0 dashboard eslint.config.mjs
  step node_modules/.bin/tsc --project dashboard
  step cmp dashboard/vendor/uplot.js node_modules/uplot/dist/uPlot.iife.min.js
}

lint_python() {
  local bench
  use_python_environment
  step ruff format --check client/python
  step ruff check client/python
  step ruff format --check --config client/python/pyproject.toml agent/fuzz/seed tests/{adapters,scripts/generate-errors,simulated}
  step ruff check --config client/python/pyproject.toml agent/fuzz/seed tests/{adapters,scripts/generate-errors,simulated}
  step tests/scripts/generate-errors --check
  step env -C client/python mypy
  step env MYPYPATH=client/python mypy --strict client/python/example
  step mypy --strict --exclude '/test_' tests/simulated
  step mypy --strict --exclude '/test_' tests/adapters
  for bench in agent/benches/{adapters,instances,pods,quota,servers}; do
    step env -C "$bench" ruff format --check --config ../../../client/python/pyproject.toml
    step env -C "$bench" ruff check --config ../../../client/python/pyproject.toml
    step env MYPYPATH=client/python mypy --strict "$bench"
  done
}

lint_go() {
  local linter module
  use_go
  [ -z "$(gofmt -l client/go)" ] || fail "gofmt would change: $(gofmt -l client/go)"
  step diff <(git ls-files 'client/go/*_system_test.go') <(git grep --files-with-matches '^//go:build system' client/go)
  # A packaged build would refuse modules for a newer Go than it was built with.
  linter=$cache/tools/bin/golangci-lint
  [[ $("$linter" version --short 2>/dev/null) == 2.16.0 ]] ||
    step env GOBIN="${linter%/*}" go install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.16.0
  # Cached findings carry absolute paths, so clones cannot share them.
  GOLANGCI_LINT_CACHE=$target/golangci-lint/$(cksum <<<"$PWD" | cut -d' ' -f1)
  export GOLANGCI_LINT_CACHE
  for module in client/go{,/breakerdgrpc,/bench,/drivers,/example}; do
    step env -C "$module" "$linter" run
  done
}

# Runs the README's test command. The full gate is .ci/run; see agent/docs/internals/contributing.md.
name: Test

on: [push, pull_request]

permissions:
  contents: read

jobs:
  test:
    # The image has rustup and a C compiler.
    runs-on: ubuntu-24.04
    # The build and the tests take 8 minutes on two fast cores, and twice that on older ones.
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install Rust
        run: |
          rustup toolchain install stable --profile minimal --no-self-update
          rustup default stable
      - run: cargo test --workspace
        env:
          # Property tests would otherwise draw new cases in each run.
          PROPTEST_RNG_SEED: "1"

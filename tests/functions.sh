# shellcheck shell=bash
# Functions for the scripts in this directory and for .ci/run. Source it from the root of the repository.

# Cargo's target directory. The scripts also keep their tools and caches there.
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
# Where the cargo tools, Kubernetes and the programs of the last release are kept.
cache=$(realpath -m "${BREAKERD_TEST_CACHE:-$target}")
# The commit of the last release. Every check of compatibility takes it from here.
last_release=ee348bd3
# Cargo's arguments for the optimized build. The long tests and the simulations share it.
# shellcheck disable=SC2034 # The scripts that source this file use it.
optimized=(--locked --profile sim --package breaker-core --package breaker-agent --package breaker-sim)

# Clippy's arguments. `--all-targets` leaves out the test programs that the first tier does not build.
# shellcheck disable=SC2034 # The scripts that source this file use it.
linted=(--locked --workspace --all-features --all-targets --test={external,kubernetes,failure_modes,properties,rules,program})

# Prints a command as a heading, runs it, and prints how long it took.
step() {
  local started=$SECONDS
  printf '\n== %s\n' "$*"
  "$@"
  printf '== %d s\n' $((SECONDS - started))
}

fail() {
  printf '%s: %s\n' "$0" "$*" >&2
  exit 1
}

# Installs the Debian packages of missing programs. Each argument is PROGRAM:PACKAGE.
install_packages() {
  local pair missing=()
  for pair in "$@"; do
    command -v "${pair%%:*}" >/dev/null || missing+=("${pair#*:}")
  done
  ((${#missing[@]})) || return 0
  command -v apt-get >/dev/null || fail "install these packages, or their equivalents on this system: ${missing[*]}"
  # Stages run side by side, and apt would fail while another has its lock.
  step flock /run/lock/breakerd-apt apt-get update -qq
  step flock /run/lock/breakerd-apt env DEBIAN_FRONTEND=noninteractive \
    apt-get install -y -qq --no-install-recommends "${missing[@]}"
}

# Puts a Python environment with the client's development tools first on the PATH.
use_python_environment() {
  local python=$target/python
  python3 -c 'import sys; sys.exit(sys.version_info < (3, 15))' || fail "Python 3.15 or newer is required"
  [ -x "$python/bin/pip" ] || python3 -m venv "$python"
  export PATH="$python/bin:$PATH" RUFF_CACHE_DIR="$python/ruff" MYPY_CACHE_DIR="$python/mypy"
  step pip install --quiet --disable-pip-version-check --group client/python/pyproject.toml:dev
}

# Puts the cargo subcommand NAME on the PATH. It is built without optimization, because the build takes
# much longer than the run.
use_cargo_tool() {
  local -A versions=([cargo-deb]=3.8.0)
  local name=$1 version=${versions[$1]}
  export PATH="$cache/tools/bin:$PATH"
  [[ $("$name" --version 2>/dev/null) == *" $version" ]] ||
    step env -u CARGO_TARGET_DIR CARGO_PROFILE_DEV_DEBUG=false \
      cargo install --quiet --locked --debug --root "$cache/tools" "$name@$version" \
      --config 'profile.dev.package."*".opt-level=0'
}

# Installs the programs that Debian lacks from conda-forge, into $target/conda.
install_conda_programs() {
  [[ ! -x $target/conda/bin/cargo-deny || ! -x $target/conda/bin/actionlint ]] || return 0
  command -v micromamba >/dev/null || fail "micromamba is required, to install actionlint and cargo-deny"
  rm -rf "$target/conda"
  step micromamba create --quiet --yes --prefix "$target/conda" --channel conda-forge actionlint=1.7 cargo-deny=0.19
}

# Puts Kubernetes' control plane, kubectl and helm from conda-forge on the PATH.
use_kubernetes() {
  local prefix=$cache/kubernetes-1.34
  export PATH="$prefix/bin:$PATH"
  [ ! -e "$prefix/installed" ] || return 0
  command -v micromamba >/dev/null || fail "micromamba is required, to install Kubernetes, etcd and helm"
  rm -rf "$prefix"
  step micromamba create --quiet --yes --prefix "$prefix" --channel conda-forge \
    etcd=3 kubernetes-client=1.34 kubernetes-helm=4 kubernetes-server=1.34
  touch "$prefix/installed"
}

# Puts conda-forge's Rust, with the standard library for macOS, first on the PATH.
use_rust_for_macos() {
  local prefix=$cache/rust-1.96-macos
  export PATH="$prefix/bin:$PATH"
  [ ! -e "$prefix/installed" ] || return 0
  command -v micromamba >/dev/null || fail "micromamba is required, to install Rust's standard library for macOS"
  rm -rf "$prefix"
  step micromamba create --quiet --yes --prefix "$prefix" --channel conda-forge \
    rust=1.96 rust-std-aarch64-apple-darwin=1.96
  touch "$prefix/installed"
}

# Extracts paths of the last release into the directory $1, or all of its files.
extract_release() {
  git cat-file -e "$last_release^{commit}" 2>/dev/null ||
    fail "release $last_release is not in this clone; run 'git fetch --unshallow'"
  mkdir -p "$1"
  # Cargo compares modification times. With those of the commit, it would take another release's build for this one.
  git archive "$last_release" "${@:2}" | tar --extract --touch --directory "$1"
}

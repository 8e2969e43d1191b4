# shellcheck shell=bash
# Functions for the scripts that test the client libraries. Source it from the root of the repository.
# shellcheck source=tests/functions.sh
source tests/functions.sh

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

use_java() {
  command -v javac >/dev/null || fail "JDK 25 or newer is required"
  command -v mvn >/dev/null || fail "Maven 3.10 or newer is required"
  export MAVEN_OPTS="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dmaven.repo.local=$cache/maven"
}

maven() {
  mvn --batch-mode --quiet "$@"
}

use_node() {
  command -v npm >/dev/null || fail "Node 26 or newer is required, with npm"
  export npm_config_audit=false npm_config_fund=false npm_config_loglevel=error npm_config_prefer_offline=true
  export npm_config_cache=$cache/npm
}

use_go() {
  command -v go >/dev/null || fail "Go 1.27 or newer is required"
  export GOMODCACHE=${GOMODCACHE:-$cache/go/modules} GOCACHE=${GOCACHE:-$cache/go/build} GOFLAGS='-modcacherw -trimpath'
}

# Builds breakerd and breakerctl. Building a test too enables the same features as `cargo test`, which avoids a rebuild.
build_programs() {
  step cargo build --quiet --workspace --locked --bins --test tidy
}

# Copies paths of the working tree into the directory $1, without ignored files such as build products.
copy_sources() {
  mkdir -p "$1"
  git ls-files -z --cached --others --exclude-standard "${@:2}" |
    tar --create --null --ignore-failed-read --files-from - | tar --extract --touch --directory "$1"
}

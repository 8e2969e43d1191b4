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

# Prints the first block of the page $1 that has the tag $2.
first_example() {
  awk -v fence='```'"$2" '/^```$/ && found { exit } found; $0 == fence { found = 1 }' "$1"
}

# Runs a README's first example. No agent listens on this socket, so the in-process breaker must reject its last calls.
# The argument $1 is the text that the example prints before each error.
expect_rejection() {
  local output
  output=$(BREAKERD_SOCKET=$scratch/no-agent.sock "${@:2}")
  [[ $output == "${1}payments is down"*"calls to payments are rejected"* ]] || fail "the README's example printed: $output"
}

# Runs the first example of the Java README $1 as it says, in the directory $2, which has a built clone named breakerd.
expect_rejection_in_java() {
  local jar
  first_example "$1" java >"$2/Hello.java"
  jar=$(grep -om1 'breakerd/client/java/[^ ]*\.jar' "$1")
  expect_rejection 'fallback: ' env -C "$2" java -XX:TieredStopAtLevel=1 -cp "$jar" Hello.java
}

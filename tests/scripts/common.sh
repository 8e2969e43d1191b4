# shellcheck shell=bash
# The settings and functions of all scripts in this folder. Source it from the root of the repository.

# Cargo's target directory. The scripts also keep their tools and caches there.
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
# Where the cargo tools, Kubernetes and the programs of the last release are kept.
# shellcheck disable=SC2034 # The scripts that source this file use it.
cache=$(realpath -m "${BREAKERD_TEST_CACHE:-$target}")
# The commit of the last release. Every check of compatibility takes it from here.
last_release=ee348bd3

# Property tests draw the same cases in every run, so that a result does not depend on chance.
export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-1}
# Nothing is left among the sources, and each of the many Python processes still finds its modules compiled.
export PYTHONPYCACHEPREFIX=$target/pycache
unset PYTHONDONTWRITEBYTECODE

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

# Runs the function $1, with the other arguments, unless it has succeeded in this run. Stages that need it at the same
# time wait for the first.
once() (
  local finished=${BREAKERD_RUN:?run this through tests/run}/finished-$1
  exec 9>"$finished.lock"
  flock 9
  [ ! -e "$finished" ] || return 0
  "$@" 9>&-
  touch "$finished"
)

# Sets `scratch` to a new directory, which lasts until the run ends.
use_scratch() {
  scratch=$(mktemp -d "${BREAKERD_RUN:?run this through tests/run}/scratch.XXXX")
}

# Extracts paths of the last release into the directory $1, or all of its files.
extract_release() {
  git cat-file -e "$last_release^{commit}" 2>/dev/null ||
    fail "release $last_release is not in this clone; run 'git fetch --unshallow'"
  mkdir -p "$1"
  # Cargo compares modification times. With those of the commit, it would take another release's build for this one.
  git archive "$last_release" "${@:2}" | tar --extract --touch --directory "$1"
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

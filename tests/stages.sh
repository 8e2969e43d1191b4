# shellcheck shell=bash
# Runs the stages of .ci/run and tests/release. A failed stage does not stop the others. The outermost script ends with
# the times of all, and fails if any has failed. Source it from the root of the repository.

# shellcheck source=tests/functions.sh
source tests/functions.sh

# Property tests draw the same cases in every run, so that a result does not depend on chance.
export PROPTEST_RNG_SEED=1

# Runs a command, and records its result and times under the name $1.
stage() (
  local name=$1 started=$SECONDS used=$BREAKERD_STAGES/times-$BASHPID status cpu
  shift
  printf '\n==== %s\n' "$name"
  # In a condition, a function would continue after its first error.
  set +e
  (set -e; "$@")
  status=$?
  set -e
  ((status == 0)) || echo "==== $name failed"
  # The last line has the user and system time of the children, as in "1m2.5s 0m0.3s".
  times >"$used"
  cpu=$(awk -F '[ms]' 'END { print int(60 * ($1 + $3) + $2 + $4) }' "$used")
  printf '%s\t%s\t%s\t%s\n' "$status" $((SECONDS - started)) "$cpu" "$name" >>"$BREAKERD_STAGES/results"
)

# The process groups of the running jobs, by name.
declare -A background=()

# Starts the function $1 as a job in its own process group.
start_in_background() {
  set -m
  "$1" </dev/null >"$BREAKERD_STAGES/$1.log" 2>&1 &
  background[$1]=$!
  set +m
}

# Waits for the job $1, and shows its progress.
finish_background() {
  local log=$BREAKERD_STAGES/$1.log
  # An earlier stage may have left standard output non-blocking. The whole log would then overflow a pipe.
  tail --lines +1 --follow --pid "${background[$1]}" "$log" | grep --line-buffered -E '^(==|test result)'
  wait "${background[$1]}"
  unset "background[$1]"
  grep --after-context 6 ' panicked at ' "$log" | head --lines 100 || true
  grep --before-context 100 '^==== .* failed$' "$log" | cut --characters -300 || true
}

print_stages() {
  local status=$?
  ((${#background[@]} == 0)) || kill -- "${background[@]/#/-}" 2>/dev/null || true
  awk -F '\t' -v total="$SECONDS" '
    BEGIN { printf "\n%8s %8s  %s\n", "wall (s)", "CPU (s)", "stage" }
    { printf "%8d %8d  %s%s\n", $2, $3, $4, $1 ? ": FAILED" : ""; cpu += $3; failures += $1 }
    END { printf "%8d %8d  %s\n", total, cpu, "total; stages can overlap"; exit (failures > 0) }
  ' "$BREAKERD_STAGES/results" || status=1
  rm -rf "$BREAKERD_STAGES"
  exit "$status"
}

if [ -z "${BREAKERD_STAGES:-}" ]; then
  BREAKERD_STAGES=$(mktemp -d)
  export BREAKERD_STAGES
  touch "$BREAKERD_STAGES/results"
  trap print_stages EXIT
fi

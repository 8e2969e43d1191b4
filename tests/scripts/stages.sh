# shellcheck shell=bash
# Runs the stages of tests/run and .ci/run. A failed stage does not stop the others. The outermost script ends with the
# times of all, and fails if any has failed.

# Creates the directory that the stages of a run share, unless an outer script has.
begin_run() {
  [ -z "${BREAKERD_RUN:-}" ] || return 0
  BREAKERD_RUN=$(mktemp -d)
  export BREAKERD_RUN
  touch "$BREAKERD_RUN/results"
  trap end_run EXIT
  # Some runners answer Ctrl-C with an ordinary failure, after which the next stage would begin.
  trap 'exit 130' INT
}

# Prints the descendants of the process $1.
descendants() {
  local child
  for child in $(pgrep --parent "$1"); do
    echo "$child"
    descendants "$child"
  done
}

end_run() {
  local status=$? running
  mapfile -t running < <(descendants $$)
  kill "${running[@]}" 2>/dev/null || true
  awk -F '\t' -v total="$SECONDS" '
    BEGIN { printf "\n%8s %8s  %s\n", "wall (s)", "CPU (s)", "stage" }
    { printf "%8d %8d  %s%s\n", $2, $3, $4, $1 ? ": FAILED" : ""; cpu += $3; failures += $1 }
    END { printf "%8d %8d  %s\n", total, cpu, "total; stages can overlap"; exit (failures > 0) }
  ' "$BREAKERD_RUN/results" || status=1
  rm -rf "$BREAKERD_RUN"
  exit "$status"
}

# Runs a command, and records its result and times under the name $1.
stage() (
  local name=$1 started=$SECONDS used=$BREAKERD_RUN/times-$BASHPID status cpu
  shift
  printf '\n==== %s\n' "$name"
  # In a condition, a function would continue after its first error.
  set +e
  (set -e; "$@")
  status=$?
  set -e
  printf '==== %s: %s after %d s\n' "$name" "$( ((status)) && echo FAILED || echo passed)" $((SECONDS - started))
  # The last line has the user and system time of the children, as in "1m2.5s 0m0.3s".
  times >"$used"
  cpu=$(awk -F '[ms]' 'END { print int(60 * ($1 + $3) + $2 + $4) }' "$used")
  printf '%s\t%s\t%s\t%s\n' "$status" $((SECONDS - started)) "$cpu" "$name" >>"$BREAKERD_RUN/results"
)

# Starts the command $3 and later as the job $1, once the jobs in $2 have ended. It prints only its headings and totals.
# The whole output goes to $target/logs.
job() {
  local name=$1 earlier id log=$target/logs/$1.log
  mkdir -p "${log%/*}"
  : >"$log"
  # The job holds this lock until it ends.
  exec 8>"$BREAKERD_RUN/job-$name"
  flock 8
  # Without job control, the job and its tests would ignore SIGINT.
  set -m
  (
    id=$BASHPID
    for earlier in $2; do
      flock --shared "$BREAKERD_RUN/job-$earlier" true
    done
    # A pipe from the command would stay open for as long as any process that it leaves behind.
    tail --lines +1 --follow --pid "$id" "$log" 8>&- |
      grep --line-buffered --text -E '^(==|test result|ok |Ran |ℹ (pass|fail) )' 8>&- |
      sed --unbuffered -E "s/^(.{0,150}).*/[$name] \\1/" 8>&- &
    "${@:3}" >>"$log" 2>&1 8>&-
    touch "$BREAKERD_RUN/ended-$name"
  ) </dev/null &
  set +m
  exec 8>&-
}

# Waits for all jobs, and prints the output of those that have failed.
finish_jobs() {
  local name log status=0
  wait
  for name in "$BREAKERD_RUN"/job-*; do
    name=${name##*/job-} log=$target/logs/$name.log
    [ ! -e "$BREAKERD_RUN/ended-$name" ] || grep --quiet --text '^==== .*: FAILED' "$log" || continue
    status=1
    printf '\n==== The end of %s\n' "$log"
    { grep --text --after-context 6 ' panicked at ' "$log" | head --lines 100; } || true
    tail --lines 150 "$log" | cut --characters -300
  done
  return "$status"
}

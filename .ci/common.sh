# shellcheck shell=bash
# The steps that .ci/run and .ci/nightly share. Both run from a clean checkout, as root, because tests mount file systems
# and create network namespaces.
set -euo pipefail

times=()
failures=0
reports=()
output=$(mktemp)
sim_output=$(mktemp)
# Runs a command and records its duration. A failure ends the script.
step() {
  local name=$1 start=$SECONDS
  shift
  echo "### $name"
  "$@"
  times+=("$(printf '%5d s  %s' $((SECONDS - start)) "$name")")
  echo "### ${times[-1]}"
}
# Like `step`, but a failure ends the script only after the other checks, so that one run shows every failure.
check() { step "$1" count_failure "$@"; }
count_failure() {
  "${@:2}" 2>&1 | tee "$output" && return
  failures=$((failures + 1))
  times+=("FAILED   $1")
  # The end of the log is what gets read first, so the failures are repeated there.
  local summary
  summary=$(sed -n '/failing tests:\|^failed to run every test/,$p' "$output" | grep -Ev '^\s*(at |$)' | sed -n 2,20p) || true
  reports+=("### FAILED $1" "${summary:-$(tail -n 20 "$output")}")
}
trap 'stop_simulations; rm -f "$output" "$sim_output"; printf "%s\n" "${times[@]}"; printf "%5d s  total\n" $SECONDS; printf "%s\n" "${reports[@]}"' EXIT

# Runs each argument as a command, all at once, and prints their outputs one after another.
together() {
  local logs pids=() status=0 command i
  logs=$(mktemp -d)
  for command; do
    bash -c "$command" >"$logs/${#pids[@]}" 2>&1 &
    pids+=($!)
  done
  for i in "${!pids[@]}"; do
    wait "${pids[i]}" || { status=1; echo "failed: ${*:i+1:1}" >>"$logs/$i"; }
    cat "$logs/$i"
  done
  rm -r "$logs"
  return $status
}

# Each argument is PROGRAM:PACKAGE. Installs the Debian packages of the programs that are missing.
install_packages() {
  local missing=() entry
  for entry; do command -v "${entry%:*}" >/dev/null || missing+=("${entry#*:}"); done
  ((${#missing[@]} > 0)) || return 0
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends "${missing[@]}" >/dev/null
}

install_and_build() {
  step "install packages" install_packages curl:curl git:git ip:iproute2 openssl:openssl ps:procps
  step "build the program and etcd 3.7" together "npm start version" "scripts/get-etcd 3.7"
  PATH=$(scripts/get-etcd 3.7):$PATH
  # Until the next step, dist/ has only what `npm start` builds.
  check "smoke test" scripts/smoke-test "$PWD/dist/bin/quorate.js"
  step "build" node scripts/prepare.mjs
}

# A test whose program is missing is skipped. CI installs every program, so a skip there is a check that did not run.
run_tests() { npm test -- --fail-on-skip "$@"; }
export -f run_tests

# Starts a command that runs simulations. They need only CPU time, so they get what the other checks leave unused. The
# idle scheduling policy yields to any other process at once, and so does not delay tests with real timeouts.
start_simulations() {
  # Job control gives them a process group, so that `stop_simulations` reaches the test processes too.
  set -m
  chrt --idle 0 bash -c '"$@"' simulations "$@" </dev/null >"$sim_output" 2>&1 &
  sim_pid=$!
  set +m
}
stop_simulations() {
  if [[ -n ${sim_pid:-} ]] && kill -0 -- "-$sim_pid" 2>/dev/null; then kill -- "-$sim_pid"; fi
}

# The argument is a timeout in minutes. It starts here, because until now the other checks have had the CPU.
finish_simulations() {
  # `check` runs its command in a subshell, which cannot wait for a child of this shell.
  step "wait for the simulations" await_simulations "$1"
  check "simulation tests" report_simulations
}
await_simulations() {
  sim_status=0
  if ! timeout --foreground "$1m" tail --pid="$sim_pid" -f /dev/null; then
    stop_simulations
    echo "failed to finish the simulations: they still ran $1 minutes after the other checks; run npm test -- robustness/sim/" >>"$sim_output"
    sim_status=1
  fi
  wait "$sim_pid" || sim_status=$?
}
report_simulations() { cat "$sim_output" && return "$sim_status"; }

# Functions that run and time the steps of .ci/run.

timings=()
running=

step() { # step NAME COMMAND…
  local name=$1 start=$SECONDS
  shift
  printf '\n=== %s\n' "$name"
  running=$name
  "$@"
  running=
  timings+=("$(printf '%5ds  %s' $((SECONDS - start)) "$name")")
}

print_timings() {
  printf '\n=== timings\n'
  printf '%s\n' "${timings[@]}"
  printf '%5ds  in total\n' "$SECONDS"
}

# Most tests spend much of their time waiting. Jobs that have no timeouts therefore run beside
# them, with the lowest priority. `await` prints a job's output and returns its exit code.
declare -A job_pid job_log
trap finish EXIT

finish() {
  local status=$? pid
  for pid in "${job_pid[@]}"; do kill -- "-$pid" || true; done
  if ((status != 0)) && [[ -n $running ]]; then
    print_timings
    echo "run: the step \"$running\" failed" >&2
  fi
}

background() { # background JOB COMMAND…
  local job=$1
  shift
  job_log[$job]=$(mktemp)
  set -m # gives the job its own process group, which the trap ends
  (renice -n 19 -p "$BASHPID" >/dev/null && "$@") </dev/null &>"${job_log[$job]}" &
  set +m
  job_pid[$job]=$!
}

await() { # await JOB
  local status=0
  wait "${job_pid[$1]}" || status=$?
  unset "job_pid[$1]"
  cat "${job_log[$1]}"
  rm "${job_log[$1]}"
  return "$status"
}

# Functions that run and time the steps of .ci/run.

timings=()
failed=()

# step NAME COMMAND… runs the command in a subshell, and records its duration and any failure.
step() {
  local name=$1 start=$SECONDS status
  shift
  printf '\n=== %s\n' "$name"
  # Inside a condition, bash would ignore the failure of every command but the last.
  set +e
  (
    set -e
    "$@"
  )
  status=$?
  set -e
  ((status == 0)) || failed+=("$name")
  timings+=("$(printf '%5ds  %s' $((SECONDS - start)) "$name")")
}

print_timings() {
  printf '\n=== timings\n'
  printf '%s\n' "${timings[@]}"
  printf '%5ds  in total\n' "$SECONDS"
}

exit_if_failed() {
  ((${#failed[@]} > 0)) || return 0
  print_timings
  printf 'run: the step "%s" failed\n' "${failed[@]}" >&2
  exit 1
}

# background COMMAND… runs a command with the lowest priority, and ignores its result. It uses the time
# that tests spend waiting.
background() {
  set -m # gives the job its own process group, which the trap ends
  (renice -n 19 -p "$BASHPID" && "$@") </dev/null &>/dev/null &
  set +m
}

end_background() {
  local pid
  for pid in $(jobs -rp); do kill -- "-$pid" || true; done
}

trap end_background EXIT
trap 'exit 130' INT

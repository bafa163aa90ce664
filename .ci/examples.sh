# The part of .ci/tutorial that opens the web page, and runs the examples of --help and commands.md as written. It
# follows the README's set-up on hosts of its own, because the last examples take the network apart.
# .ci/examples.txt lists the examples that need a preparation or do not apply. All others run first.

# help_examples [COMMAND…] prints the examples of a command and its subcommands. It runs on a host.
help_examples() {
  local help name
  help=$(bucket-relay "$@" --help)
  sed -n '/^Examples:/,/^[^ ]/s/^  \([^#]\)/\1/p' <<<"$help"
  [[ $help == *'COMMAND --help" for more'* ]] || return 0
  for name in $(bucket-relay __complete help "$@" '' 2>/dev/null | grep -o '^[a-z-]\+'); do
    help_examples "$@" "$name"
  done
}

# all_examples prints each example once. An example for one host keeps its prompt.
all_examples() {
  {
    on b "$(declare -f help_examples); help_examples"
    sed -n 's/^\$ //p; /^[ab]\$ /p' deploy/manual/reference/commands.md
  } | awk '!seen[$0]++'
}

# each_step FUNCTION calls the function with the two columns of each line of examples.txt.
each_step() {
  local action text
  while read -r action text; do
    [[ -z $action || $action == '#' ]] || "$1" "$action" "$text"
  done <.ci/examples.txt
}

# assign_examples ACTION PATTERN gives a line of examples.txt the matching examples that no earlier line has.
assign_examples() {
  local i example
  [[ $1 != [ab][\$?] ]] || return 0
  for i in "${!unlisted[@]}"; do
    example=${unlisted[i]#[ab]\$ }
    [[ $example == $2 || $example == *'bucket-relay '$2 ]] || continue
    listed[$2]+=$example$'\n'
    unset 'unlisted[i]'
    [[ $1 != skip ]] || exempt=$((exempt + 1))
  done
  [[ ${listed[$2]:-} ]] || fail "no example matches this line of .ci/examples.txt: $*"
}

# expect_exit HOST CODE COMMAND [EXCUSE] fails unless the command has the exit code, or its output matches the excuse.
expect_exit() {
  local output code=0
  output=$(on "$1" "set -o pipefail; $3" 2>&1) || code=$?
  ((code == $2)) || [[ ${4:-} && $output =~ $4 ]] ||
    fail "this command exited with $code on $1 (see .ci/examples.txt): $3"$'\n'"$output"
}

# run_anywhere EXAMPLE runs an example on the host of its prompt or its directory, or else on both hosts. The site may
# then refer the user to a member.
run_anywhere() {
  local site
  case $1 in
    [ab]'$ '*) expect_exit "${1:0:1}" 0 "${1:3}" ;;
    */srv/A*) expect_exit a 0 "$1" ;;
    */srv/B*) expect_exit b 0 "$1" ;;
    *)
      expect_exit a 0 "$1" 'only (on )?a member|[;,] run the command on (a|each) member' &
      site=$!
      expect_exit b 0 "$1"
      wait "$site"
      ;;
  esac
}

# run_until HOST COMMAND CONDITION runs a command that does not end by itself, until the condition holds.
run_until() {
  on "$1" "setsid bash -o pipefail -c ${2@Q} &>output & echo \$! >session"
  retry on "$1" "cat output; $3" >/dev/null
  on "$1" 'sudo kill -- -$(<session); while ps -s $(<session) >/dev/null; do sleep 0.05; done' || fail "this command ended early: $2"
}

run_step() { # run_step ACTION TEXT
  local host=${1:0:1} example
  case $1 in
    skip) ;;
    [ab]'$') expect_exit "$host" 0 "$2" ;;
    [ab]'&') endless=${listed[$2]} ;;
    [ab]'?')
      if [[ $endless ]]; then run_until "$host" "$endless" "$2"; else retry on "$host" "$2" >/dev/null; fi
      endless=''
      ;;
    *)
      while IFS= read -r example; do
        case $1 in
          both) run_anywhere "$example" ;;
          [ab]) expect_exit "$host" 0 "$example" ;;
          [ab]=[0-9]) expect_exit "$host" "${1:2}" "$example" ;;
          *) fail ".ci/examples.txt has the unknown action $1" ;;
        esac
      done <<<"${listed[$2]%$'\n'}"
      ;;
  esac
}

# page_is_fine HOST ADDRESS opens the page in Chromium, and accepts the certificate as the user is told to.
page_is_fine() {
  local page want
  page=$(on "$1" "chromium --headless --no-sandbox --disable-gpu --disable-background-networking --ignore-certificate-errors \
    --virtual-time-budget=1500 --dump-dom $2 2>/dev/null")
  for want in '>Everything is working<' 'id="banner"[^>]* hidden' 'id="notice"[^>]* hidden' /srv/A; do
    [[ $page =~ $want ]] || fail "the page of $1 at $2 lacks $want: $page"
  done
}

# follow_backup_advice runs the remedy that a new member prints.
follow_backup_advice() {
  local remedy
  remedy=$(retry on b 'sudo bucket-relay health | grep "no backup"' | cut -d '`' -f 2)
  [[ $remedy != *--config* ]] || fail "the remedy names the default configuration: $remedy"
  expect_exit b 0 "$remedy"
  retry on b '[[ $(sudo bucket-relay health) != *backup* ]]'
}

examples() {
  local unlisted total exempt=0 endless='' example name
  local -A listed
  printf '%s\n' 'ControlMaster auto' "ControlPath $work/ssh/%r" 'ControlPersist yes' >>"$work/ssh/config" # only to save time
  set_up_quick_start >"$work/set-up.log"
  mapfile -t unlisted < <(all_examples)
  total=${#unlisted[@]}
  each_step assign_examples

  page_is_fine a "$(grep -o -m1 'http://127[0-9.:]*/' "$work/set-up.log")"
  grep -q 'sudo bucket-relay page' "$work/set-up.log" || fail "init does not say how to log in to the page"
  for name in a b; do
    page_is_fine "$name" "$(on "$name" 'sudo bucket-relay page 2>/dev/null')"
  done
  follow_backup_advice
  says b 'bucket-relay check' 'with sudo'

  for example in "${unlisted[@]}"; do run_anywhere "$example"; done
  each_step run_step
  echo "tutorial: the page showed no problem, $((total - exempt)) examples worked and $exempt do not apply, in ${SECONDS}s"
}

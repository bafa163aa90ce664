# The part of .ci/tutorial in which the users change their minds after the README's quick start. Each change must end
# with the status OK on both hosts. Where a step gets stuck, the test runs the remedy that the program prints.

# refusal HOST COMMAND prints the output of a command that must fail.
refusal() { ! on "$1" "$2" 2>&1 || fail "$2 has succeeded on $1"; }

# remedy_in TEXT prints the first quoted command in a text.
remedy_in() {
  local in_backticks='`(sudo bucket-relay [^`]*)' in_quotes="'(sudo bucket-relay [^']*)"
  [[ $1 =~ $in_backticks || $1 =~ $in_quotes ]] || fail "this text has no command: $1"
  echo "${BASH_REMATCH[1]}"
}

# follow HOST TEXT [FLAG] runs the remedy in a text.
follow() {
  local remedy
  remedy=$(remedy_in "$2")
  on "$1" "$remedy ${3:-}" || fail "this remedy has failed on $1: $2"
}

# repeat_as_told HOST COMMAND runs a command that must fail, and repeats it with the flag that its error names.
repeat_as_told() {
  local output
  output=$(refusal "$@")
  [[ $output =~ 'repeat the command with '(--[a-z]+) ]] || fail "$2 does not say how to continue: $output"
  on "$1" "$2 ${BASH_REMATCH[1]}"
}

# ends_well NAME DIRECTORY [INBOX] sends a file, and waits for the status OK on both hosts.
ends_well() {
  on a "echo $1 >$1; mv $1 $2/"
  retry on a 'sudo bucket-relay wait --timeout 20s; sudo bucket-relay status --check'
  retry on b "grep $1 ${3:-/srv/B}/$1; sudo bucket-relay status --check"
}

# sends_from DIRECTORIES fails unless host a has exactly these outboxes and copied directories.
sends_from() {
  local dirs
  dirs=$(on a 'sudo bucket-relay status' | awk '/^(outbox|copy) / { print $2 }' | LC_ALL=C sort | xargs)
  [[ $dirs == "$1" ]] || fail "a sends from $dirs, want $1"
}

from_send_to_copy_and_back() {
  local copy='sudo bucket-relay add --copy files=/srv/A,settle=100ms --yes' send='sudo bucket-relay add --send files=/srv/A --yes' output
  on a 'sudo bucket-relay pause outbox /srv/A; echo queued >queued; mv queued /srv/A/'
  retry on a '[[ ! -e /srv/A/queued ]]'
  output=$(refusal a "$copy")
  on a 'sudo bucket-relay resume outbox /srv/A'
  follow a "$output"
  on a "$copy"
  ends_well copied /srv/A
  on a 'cat /srv/A/copied'
  on b 'cat /srv/B/queued'
  sends_from /srv/A

  follow a "$(refusal a "$send")"
  on a "$send"
  ends_well moved /srv/A
  on a '[[ -z $(ls /srv/A) ]]' || fail "the outbox keeps its files"
  sends_from /srv/A
}

other_directories() {
  local output step
  output=$(on a 'sudo bucket-relay close /srv/A')
  [[ $output != *--no-send* ]] || fail "close advises withdrawing the site's last right: $output"
  step=$(grep -m 1 '^  sudo bucket-relay' <<<"$output")
  on a "${step/DIRECTORY//srv/A2}"
  on b 'sudo bucket-relay add --collect files=/srv/B2 --yes'
  ends_well elsewhere /srv/A2 /srv/B2
  sends_from /srv/A2

  on a 'echo forgotten >forgotten; mv forgotten /srv/A/; sudo bucket-relay reload'
  follow a "$(retry on a 'sudo bucket-relay status | grep "open it again"')" --yes
  retry on b 'cat /srv/B2/forgotten'
  on a 'sudo bucket-relay close /srv/A2'
  on b 'sudo bucket-relay add --collect files=/srv/B --yes'
  ends_well returned /srv/A
}

copy_to_a_later_cluster() {
  on b 'sudo bucket-relay add --collect reports=/srv/reports --site a'
  retry on a 'sudo bucket-relay status | grep "^outbox */srv/relay/out/reports"'
  on a 'sudo install -d -o alice /srv/reports; sudo bucket-relay add --copy reports=/srv/reports,settle=100ms'
  ends_well report /srv/reports /srv/reports
  sends_from '/srv/A /srv/reports'
}

# run_as_root runs the node of host a in the foreground, as an administrator does who wants to watch its log.
run_as_root() {
  local remedy
  on a 'sudo systemctl stop bucket-relay'
  says a 'sudo bucket-relay start' 'start its service'
  on a 'sudo systemd-run --quiet --unit by-hand bucket-relay start --config /etc/bucket-relay/relay.yaml'
  ends_well as-root /srv/A
  on a 'sudo systemctl stop by-hand'
  remedy=$(on a 'sudo bucket-relay check 2>&1' | sed -n 's/^warning: .*; //p' | sort -u)
  remedy=${remedy#*'then run: '}
  [[ $remedy == 'sudo chown '* && $remedy != *$'\n'* ]] || fail "check has no single remedy: $remedy"
  retry on a "sudo journalctl -u by-hand | grep -F '$remedy'"
  on a "$remedy; sudo systemctl start bucket-relay"
  says a 'sudo bucket-relay check' 'is valid'
  ends_well after-root /srv/A
}

# privileged_port checks a port that root may open, and the service only with a capability.
privileged_port() {
  local drop_in=/etc/systemd/system/bucket-relay.service.d/port.conf
  on b 'sudo sed -i /^http:/s/10088/443/ /etc/bucket-relay/relay.yaml'
  says b 'sudo bucket-relay check' 'use port 1024 or higher'
  on b "printf '%s\n' [Service] {AmbientCapabilities,CapabilityBoundingSet}=CAP_NET_BIND_SERVICE | sudo install -D -m 644 /dev/stdin $drop_in"
  says b 'sudo systemctl daemon-reload; sudo bucket-relay check' 'is valid'
  on b "sudo rm $drop_in; sudo systemctl daemon-reload; sudo sed -i /^http:/s/443/10088/ /etc/bucket-relay/relay.yaml"
}

invite_again() { on a "echo $(on b 'sudo bucket-relay invite a --send files') >a.invite"; }

purge_and_start_again() {
  local purge='sudo dpkg --no-triggers --purge bucket-relay; sudo dpkg --no-triggers --install dist/*.deb'
  local init='sudo bucket-relay init --collect files=/srv/B --start' join='sudo bucket-relay join a.invite --send files=/srv/A --start'
  local files='sudo find /etc/bucket-relay /etc/systemd/system /var/lib/bucket-relay /srv -printf "%p %C@\n"' before remedy
  on a "$purge"
  invite_again
  before=$(on a "$files")
  says a "$join --send files=~/new --force --dry-run" 'cluster files on b'
  [[ $(on a "[[ ! -e new ]]; $files") == "$before" ]] || fail "a dry run has changed files"
  repeat_as_told a "$join"
  ends_well purged-a /srv/A

  on b "$purge"
  on a 'echo meanwhile >meanwhile; mv meanwhile /srv/A/'
  repeat_as_told b "$init"
  remedy=$(remedy_in "$(retry on a 'sudo bucket-relay status | grep " invite "')")
  remedy=$(remedy_in "$(refusal b "$remedy")")
  on a "echo $(on b "${remedy/CLUSTER/files}") >a.invite"
  repeat_as_told a "$join"
  ends_well purged-b /srv/A
  on b 'cat /srv/B/meanwhile'

  on_both "$purge"
  repeat_as_told b "$init"
  invite_again
  repeat_as_told a 'sudo bucket-relay join a.invite --copy files=/srv/A,settle=100ms --start'
  ends_well purged-both /srv/A
  sends_from /srv/A
}

# Without its state, host a is a second machine with the same invitation.
discard_the_state() {
  local output join='sudo bucket-relay join a.invite --send files=/srv/A --start --yes'
  on a 'sudo systemctl stop bucket-relay; sudo sh -c "rm -r /etc/bucket-relay/* /var/lib/bucket-relay/*"'
  output=$(refusal a "$join")
  on a "echo $(follow b "$output") >a.invite"
  on a "$join"
  ends_well discarded /srv/A
}

# few_concepts repeats the set-up of the quick start, whose output must need no further terms.
few_concepts() {
  local output
  output=$(on b 'sudo bucket-relay init --collect files=/srv/B --start' 2>&1)
  output+=$(on a 'sudo bucket-relay join a.invite --send files=/srv/A --start' 2>&1)
  ! grep -Ei 'member|site|node|collector|tunnel|token|network' <<<"$output" || fail "the quick start uses further terms"
  [[ $output == *'the service runs as alice'* ]] || fail "join does not name the user that it has chosen: $output"
}

second_thoughts() {
  local start=$SECONDS
  few_concepts
  from_send_to_copy_and_back
  other_directories
  copy_to_a_later_cluster
  run_as_root
  privileged_port
  purge_and_start_again
  discard_the_state
  echo "tutorial: each change of mind ended with the status OK, in $((SECONDS - start))s"
}

# The part of .ci/tutorial that runs the README and two-machines.md as written. The user alice works on
# host a, and bob on host b. Neither host can resolve the other's name.

# commands_of PAGE HEADING prints the commands of a section, each with its prompt.
commands_of() {
  sed -n "/^## $2\$/,/^## /{/^[ab]\?\\$ /p}" "$1" | grep . || fail "$1 has no commands under $2"
}

# run_section PAGE HEADING runs each command on the host that its prompt names. It copies the invitation
# as the text says, and retries only cat, because the file may not have arrived yet.
run_section() {
  local commands line
  commands=$(commands_of "$@")
  while IFS= read -r line; do
    echo "tutorial: $line"
    case $line in
      'b$ cat '*) retry on b "${line#* }" ;;
      *) on "${line%%\$*}" "${line#* }" || fail "this command failed: $line" ;;
    esac
    [[ $line != *'> a.invite' ]] || on a "umask 077; echo $(on b 'cat a.invite') >a.invite"
  done <<<"$commands"
}

on_both() {
  local first
  on a "$1" &
  first=$!
  on b "$1"
  wait "$first"
}

reset_both() {
  on_both 'sudo systemctl stop bucket-relay; sudo sh -c "rm -r /etc/bucket-relay/* /var/lib/bucket-relay/*; rm -rf /srv/relay"; rm a.invite'
}

# denied HOST COMMAND fails unless the command is denied to a third user.
denied() {
  [[ $(on "$1" "sudo -u nobody sh -c '$2' 2>&1 || true") == *'Permission denied'* ]] || fail "another user on $1 may run: $2"
}

quick_start() {
  local listening remedy as_alice='sudo bucket-relay join a.invite --send files=/srv/A --user alice --start'
  on_both 'mkdir dist; mv bucket-relay_*.deb dist/'
  on_both "$(commands_of README.md Install | sed -n 's/^\$ \(sudo .*\)/\1/p')" >/dev/null
  on a 'sudo install -d -o alice -g alice /srv/A'
  on b 'sudo install -d -o bob -g bob /srv/B'
  run_section README.md 'Quick start'
  on a 'echo renamed >renamed; mv renamed /srv/A/; umask 077; echo private >/srv/A/private'
  retry on b 'grep renamed /srv/B/renamed; grep private /srv/B/private'
  denied a 'touch /srv/A/intruder'
  denied b 'cat /srv/B/hello.txt'
  on b 'rm /srv/B/*; [[ $(stat -c %a a.invite) == 600 ]]' || fail "bob cannot remove the files, or the invitation is not private"
  on_both 'sudo systemctl is-enabled bucket-relay'
  listening=$(on a 'ss -Hltun' | awk '$5 !~ /^127\.|:22$/')
  [[ -z $listening ]] || fail "the sender has opened a port: $listening"
  on a 'sudo bucket-relay join a.invite --send files=/srv/A --start' | grep 'already configured' || fail "join cannot be repeated"
  on b 'sudo bucket-relay init --collect files=/srv/B --start' | grep 'already configured' || fail "init cannot be repeated"

  lost_hub

  # The manual's remedies for a private file.
  on a 'echo secret >$(mktemp -p .); mv tmp.* /srv/A/secret; sudo bucket-relay grant bucket-relay /srv/A'
  retry on b 'grep secret /srv/B/secret'
  remedy=$(! on a "$as_alice" 2>&1) || fail "the node changed its user without its files"
  on a "${remedy##*$'\n'}; $as_alice"
  on a 'echo own >$(mktemp -p .); mv tmp.* /srv/A/own'
  retry on b 'grep own /srv/B/own'
}

two_machines() {
  local page=deploy/manual/two-machines.md
  quick_start
  diff <(commands_of README.md 'Quick start') <(commands_of $page 'Connect the directories') || fail "$page differs from the README"

  reset_both
  on a 'mkdir -p "My files/old"'
  on b 'sudo install -d -o bob -g bob -m 0700 /data/B'
  run_section $page 'Keep copies, and send subdirectories'
  on a 'umask 022; mkdir -p new/deep; echo 1 >"My files/old/one"; echo 2 >new/deep/two; cp -r new "My files/"'
  retry on b 'cat /data/B/old/one /data/B/new/deep/two'
  retry on a 'cat sent/old/one sent/new/deep/two'
  on b 'rm -r /data/B/{old,new}'
  on a "echo $(on b 'sudo bucket-relay invite a --send files') >a.invite"
  on a 'sudo bucket-relay join a.invite --renew; [[ $(stat -c %U /etc/bucket-relay/token) == alice ]]' || fail "a renewal took the token from the node's user"
  on a 'sudo bucket-relay check --config /etc/bucket-relay/relay.yaml'
  on a '[[ $(sudo ls -A /proc/$(sudo systemctl show -p MainPID --value bucket-relay)/root/home/alice | xargs) == "My files sent" ]]' ||
    fail "the service sees more of the home directory than its two directories"

  reset_both
  run_section $page 'Send in the other direction'
  on b 'umask 077; echo order >/srv/orders/order'
  retry on a 'cat /srv/orders/order; rm /srv/orders/order'

  reset_both
  disks

  reset_both
  run_section $page 'Without root or systemd'
  on a 'echo mine >A/mine'
  retry on b 'cat B/mine'
  echo "tutorial: the README and two-machines.md worked on two hosts, in ${SECONDS}s"
}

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
      [ab]'$ cat '*) retry on "${line%%\$*}" "${line#* }" ;;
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
  on_both 'sudo systemctl stop bucket-relay; sudo sh -c "rm -r /etc/bucket-relay/* /var/lib/bucket-relay/*; rm -rf /srv/relay"; rm -f a.invite'
}

# denied HOST COMMAND fails unless the command is denied to a third user.
denied() {
  [[ $(on "$1" "sudo -u nobody sh -c '$2' 2>&1 || true") == *'Permission denied'* ]] || fail "another user on $1 may run: $2"
}

set_up_quick_start() {
  on_both 'mkdir dist; mv bucket-relay_*.deb dist/'
  on_both "$(commands_of README.md Install | sed -n 's/^\$ \(sudo .*\)/\1/p')" >/dev/null
  on a 'sudo install -d -o alice -g alice /srv/A'
  on b 'sudo install -d -o bob -g bob /srv/B'
  run_section README.md 'Move files from A to B'
}

quick_start() {
  local listening
  set_up_quick_start
  on a 'echo renamed >renamed; mv renamed /srv/A/; umask 077; echo private >/srv/A/.new; mv /srv/A/.new /srv/A/private'
  retry on b 'grep renamed /srv/B/renamed; grep private /srv/B/private'
  on a 'echo direct >direct; sudo bucket-relay send --to files direct' || fail "send does not find the site's token"
  on b 'grep direct /srv/B/direct'
  on_both 'sudo bucket-relay check | grep "is valid"' || fail "check does not accept the configuration"
  says a 'sudo bucket-relay route hello.txt' files
  denied a 'touch /srv/A/intruder'
  denied b 'cat /srv/B/hello.txt'
  on b 'rm /srv/B/*; [[ $(stat -c %a a.invite) == 600 ]]' || fail "bob cannot remove the files, or the invitation is not private"
  on_both 'sudo systemctl is-enabled bucket-relay'
  listening=$(on a 'ss -Hltun' | awk '$5 !~ /^127\.|:22$/')
  [[ -z $listening ]] || fail "the sender has opened a port: $listening"
  on a 'sudo bucket-relay join a.invite --send files=/srv/A --start' | grep 'already configured' || fail "join cannot be repeated"
  on b 'sudo bucket-relay init --collect files=/srv/B --start' | grep 'already configured' || fail "init cannot be repeated"
}

# main_pid HOST prints the process id of the service.
main_pid() { on "$1" 'sudo systemctl show -p MainPID --value bucket-relay'; }

# says HOST COMMAND TEXT fails unless the command prints the text, whatever its exit code is.
says() {
  local output
  output=$(on "$1" "$2" 2>&1) || true
  [[ $output == *"$3"* ]] || fail "$2 on $1 did not say \"$3\": $output"
}

# next_wishes continues the quick start. Each wish takes at most one command on each host, and no editor.
next_wishes() {
  local pid
  on a 'echo secret >$(mktemp -p .); mv tmp.* /srv/A/secret'
  retry on b 'grep secret /srv/B/secret'

  run_section deploy/manual/tasks/directories.md 'Add a directory'
  run_section deploy/manual/tasks/directories.md 'Change an option'
  on b 'sudo bucket-relay add --user bob' >/dev/null # for bob's private files
  on b 'echo secret >$(mktemp -p to-a)'
  retry on a 'grep secret from-b/tmp.*; rm from-b/*'

  says a 'sudo bucket-relay add --send files --subdirectories --dry-run' \
    $'On b, unless it has subdirectories already:\n  sudo bucket-relay add --collect files --subdirectories'
  pid=$(main_pid b)
  run_section deploy/manual/tasks/directories.md 'Keep copies, and send subdirectories'
  [[ $(main_pid b) == "$pid" ]] || fail "b was restarted although a reload is enough"
  on a 'umask 022; mkdir -p tree/deep; echo 1 >tree/deep/one; cp -r tree /srv/A/copied; chmod -R go= tree; mv tree /srv/A/moved'
  retry on b 'cat /srv/B/{copied,moved}/deep/one'
  retry on a 'cat sent/{copied,moved}/deep/one'
  on b 'rm -r /srv/B/*'
  says a 'sudo bucket-relay add --send files=/srv/A --subdirectories --archive ~/sent' 'Nothing has changed.'
  says a "echo [\$(sudo ls -A /proc/$(main_pid a)/root/home/alice)]" '[from-b sent]'
}

# templates runs each and fetch between directories that add has opened in a home directory.
templates() {
  on a 'sudo bucket-relay add --send "files=~/My files"
    sudo mkdir /etc/bucket-relay/{each,fetch}/x
    echo "ARGS=\"$HOME/from-b --out '\''$HOME/My files'\'' -- tr a-z A-Z\"" | sudo tee /etc/bucket-relay/each/x/options
    mkdir partner; echo fetched >partner/fetched; touch -d yesterday partner/fetched
    sudo cp -p .ssh/id_ed25519 /etc/bucket-relay/fetch/x/
    ssh-keyscan 127.0.0.1 2>/dev/null | sudo tee /etc/bucket-relay/fetch/x/hosts >/dev/null
    echo "ARGS=\"sftp://alice@127.0.0.1$HOME/partner --out '\''$HOME/My files'\'' --identity id_ed25519 --known-hosts hosts --every 1s --settle 1s\"" |
      sudo tee /etc/bucket-relay/fetch/x/options
    sudo systemctl start bucket-relay-{each,fetch}@x'
  on b 'echo there >to-a/round-trip'
  retry on b 'grep THERE /srv/B/round-trip; grep fetched /srv/B/fetched'
}

# own_user gives the service its own user, and applies the manual's remedies for a private file.
own_user() {
  local check='sudo bucket-relay check --config /etc/bucket-relay/relay.yaml'
  on a 'sudo bucket-relay add --user bucket-relay >/dev/null; ! cat /etc/bucket-relay/token 2>/dev/null'
  on b 'echo again >to-a/second-trip'
  retry on b 'grep AGAIN /srv/B/second-trip'
  says a 'sudo bucket-relay close ~/from-b --dry-run' 'The service bucket-relay-each@x uses'
  on a 'sudo systemctl stop bucket-relay-{each,fetch}@x; sudo rm -r /etc/bucket-relay/{each,fetch}/x'
  on a 'chmod 0700 .' # the service does not pass through the home directory
  says a "$check" 'is valid'
  on a 'echo secret >$(mktemp -p .); mv tmp.* /srv/A/waits'
  retry says a 'sudo bucket-relay spools' 'sudo bucket-relay grant bucket-relay /srv/A'
  on a 'sudo bucket-relay grant bucket-relay /srv/A; sudo bucket-relay add --user alice' >/dev/null
  on a 'echo own >$(mktemp -p .); mv tmp.* /srv/A/own'
  retry on b 'grep secret /srv/B/waits; grep own /srv/B/own'
}

# user_without_rights can neither read nor change a site, and learns the remedy.
user_without_rights() {
  says a 'sudo -u nobody bucket-relay history' 'serves only its own user and root'
  says a 'sudo -u nobody bucket-relay pause outbox /srv/A --for 1h' 'run the command as the user alice'
  on a 'sudo curl -fsS -o /dev/null http://127.0.0.1:10088/v1/status' || fail "the service's sandbox hides the user of a connection"
}

# deleted_user deletes the service's account. One command hands the node over.
deleted_user() {
  on a 'sudo useradd leaver; sudo bucket-relay add --user leaver --yes >/dev/null
    sudo mkdir -p /data/disk; sudo mount -t tmpfs -o mode=755 disk /data/disk
    sudo bucket-relay add --send files=/data/disk/out,settle=1s --archive /data/kept --yes; echo kept >/data/disk/out/kept
    sudo bucket-relay add --collect replies=/data/former --yes' >/dev/null
  retry on a 'sudo cat /data/kept/kept'
  on a 'sudo bucket-relay close /data/disk/out --yes; sudo bucket-relay add --collect replies=~/from-b --yes
    sudo systemctl stop bucket-relay; sudo userdel leaver' >/dev/null
  says a 'sudo bucket-relay check --config /etc/bucket-relay/relay.yaml' 'leaver no longer exists'
  on a 'sudo bucket-relay add --user alice --yes >/dev/null; sudo systemctl start bucket-relay; echo inherited >/srv/A/.new; mv /srv/A/.new /srv/A/inherited'
  retry on b 'cat /srv/B/inherited'
  says a 'echo [$(sudo find /etc/bucket-relay /var/lib/bucket-relay /srv/A /srv/relay /data ~ -nouser -o -nogroup 2>/dev/null)]' '[]'
  says a 'acls=$(sudo getfacl -Rsp /etc/bucket-relay /srv /data ~); echo [$(grep -B6 -E "user:[0-9]+:" <<<"$acls")]' '[]'
  says a 'sudo useradd newcomer; sudo -u newcomer touch /srv/A/intruder' 'Permission denied'
}

# edited_by_hand adds directories with an editor. The messages name the sandbox, and their remedy works.
edited_by_hand() {
  local check='sudo bucket-relay check --config /etc/bucket-relay/relay.yaml'
  on b 'mkdir edited; sudo mkdir -p /data/sent
    sudo sed -i "/^uploaders:/a\\  - { spool: $HOME/edited, nexthop: [ { match: ., cluster: files } ], after: { archive: /data/sent } }" /etc/bucket-relay/relay.yaml'
  says b "$check" '/data/sent is read-only in the sandbox'
  says b "$check" 'edited is hidden by the sandbox'
  says b 'sudo bucket-relay reload' 'edited is hidden by the sandbox of the systemd service; open it for the service with'
  on b 'sudo bucket-relay add; echo edited >edited/edited'
  retry on b 'cat /srv/B/edited /data/sent/edited'
}

# rejected_change makes the service fail with a new directory. add restores the previous configuration.
rejected_change() {
  on a 'printf "[Service]\nExecStartPre=test ! -e $HOME/rejected\n" | sudo tee /etc/systemd/system/bucket-relay.service.d/test.conf >/dev/null'
  says a 'sudo bucket-relay add --send files=~/rejected --user bucket-relay' 'the change was undone'
  on a 'sudo rm /etc/systemd/system/bucket-relay.service.d/test.conf; [[ ! -e rejected ]]; echo restored >/srv/A/.new; mv /srv/A/.new /srv/A/restored'
  retry on b 'cat /srv/B/restored'
}

# moved_inbox moves an inbox out of a directory that only the drop-in opens, and back.
moved_inbox() {
  on a 'sudo bucket-relay add --collect replies=/data/replies; ! grep Paths=.*from-b /etc/systemd/system/bucket-relay.service.d/*'
  on b 'echo moved >to-a/moved'
  retry on a 'cat /data/replies/moved'
  on a 'sudo bucket-relay add --collect replies=~/from-b --yes'
}

two_machines() {
  local page=deploy/manual/tutorials/two-machines.md
  quick_start
  diff <(commands_of README.md 'Move files from A to B') <(commands_of $page 'Connect the directories') || fail "$page differs from the README"
  lost_hub
  next_wishes
  templates
  own_user
  user_without_rights
  deleted_user
  rejected_change
  moved_inbox
  edited_by_hand
  on a 'echo unread >from-b/unread'
  run_section deploy/manual/tasks/directories.md 'Close a directory'
  on a 'cat from-b/unread; ! grep Paths=.*from-b /etc/systemd/system/bucket-relay*.d/*'
  says b "echo [\$(sudo ls -A /proc/$(main_pid b)/root/home/bob)]" '[edited to-a]'
  on b 'echo forgotten >to-a/forgotten'
  reports b 'not configured as an outbox any more'
  on b 'mv to-a was-to-a'
  retry on b 'state=$(sudo bucket-relay spools); [[ $state != *"(closed)"* ]]'
  on a "echo $(on b 'sudo bucket-relay invite a --send files') >a.invite"
  on a 'sudo bucket-relay join a.invite --renew; [[ $(stat -c %U /etc/bucket-relay/token) == alice ]]' || fail "a renewal took the token from the node's user"

  reset_both
  disks

  reset_both
  options

  reset_both
  permissions

  reset_both
  run_section deploy/manual/tasks/installing.md 'Without root or systemd'
  on a 'bucket-relay add --send files --archive kept; echo mine >A/mine'
  retry on b 'cat B/mine'
  retry on a 'cat kept/mine'
  echo "tutorial: the README and two-machines.md worked on two hosts, in ${SECONDS}s"
}

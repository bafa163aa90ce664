# The part of .ci/tutorial that runs permissions.md and the remedies for unreadable files. It needs the hosts a and b
# without a node.

# run_advice COMMAND PATTERN runs the first command of bucket-relay that COMMAND prints on a and that matches PATTERN.
run_advice() {
  local advice
  advice=$(retry on a "$1 2>&1 | grep -o 'sudo bucket-relay $2' | head -1 | grep .")
  # The terminal answers the question, if there is one.
  on a "echo y | script -qec '$advice' /dev/null" >/dev/null || fail "this remedy failed: $advice"
}

# put_private PATH renames a private file of root to a path on a.
put_private() {
  on a "file=\$(sudo mktemp -p /srv); echo private | sudo tee \$file >/dev/null; sudo mv \$file $1"
}

# root_backups follows the page, and the warnings of set-up.
root_backups() {
  on a 'sudo sh -c "umask 077; mkdir -p /var/backups/db /root/backups; echo 1 >/var/backups/db/db.sql; echo 2 >/root/backups/home.tar
    mkdir -m 755 /srv/dumps; echo 3 >/srv/dumps/one.sql"'
  says a 'sudo bucket-relay add --copy files=/srv/dumps,exclude=*.sql --yes; sudo bucket-relay check' 'is valid'
  says a 'sudo bucket-relay add --copy files=/srv/dumps,exclude=*.log --yes' 'cannot read "/srv/dumps/one.sql"'
  says a 'sudo bucket-relay add --copy files=/root/backups --yes' 'sudo bucket-relay add --read-all'
  on a 'mkdir scans; sudo mktemp scans/XXXX' >/dev/null
  says a 'sudo bucket-relay add --send files=~/scans --yes' 'the next such file would wait until you run: sudo bucket-relay add --read-all'
  says a 'sudo bucket-relay add --user root' 'sudo bucket-relay add --read-all'
  says a 'sudo bucket-relay add --read-all' 'not confirmed'
  reports a 'add --read-all'
  run_section "$page" 'Send private files'
  put_private /srv/A/moved
  retry on b 'cd /srv/B; cat db.sql home.tar one.sql moved'
  says a 'sudo bucket-relay check' 'is valid'
}

# copies_stay_private checks the node's copies in directories whose ACL would let alice read them.
copies_stay_private() {
  on a 'sudo install -d -o alice /srv/kept /srv/held; sudo mount --mkdir -t tmpfs -o mode=755 archive /srv/other-disk
    sudo systemctl restart bucket-relay; sudo install -m 640 /etc/passwd /srv/held/staged'
  retry on a 'sudo bucket-relay status >/dev/null'
  on a 'sudo bucket-relay add --send files=/srv/kept,settle=1s --archive /srv/other-disk/archive --yes
    sudo bucket-relay add --copy files=/srv/held,settle=1s,send_window=$(date -ud "2 hours" +%H:00)-$(date -ud "3 hours" +%H:00) --yes
    sudo install -m 640 /etc/passwd /srv/archived; sudo mv /srv/archived /srv/kept' >/dev/null
  retry on a 'sudo find /srv/other-disk -name archived -perm 600 | grep .'
  retry on a 'sudo find /var/lib/bucket-relay -name "*staged" -perm 600 | grep .'
  on a 'sudo bucket-relay add --copy files=/srv/held,no-send_window' >/dev/null
}

# only_the_node_reads checks that no other program gets the capability.
only_the_node_reads() {
  says a "echo [\$(sudo sh -c 'grep -h CapAmb /proc/$(main_pid a)/task/*/status' | cut -f2 | sort -u)]" '[0000000010000000]' # CAP_LEASE
  says a 'sudo systemctl show -p SystemCallFilter bucket-relay | grep -c open_by_handle_at' 0
  on b 'sudo install -d -o bucket-relay /srv/result
    sudo bucket-relay each /srv/probe --start --out /srv/result -- grep CapPrm /proc/self/status; sudo touch /srv/probe/caps' >/dev/null
  retry on b 'sudo grep "CapPrm:.0*$" /srv/result/caps'
  on b 'sudo bucket-relay each /srv/probe --stop' >/dev/null
}

# links_send_nothing lets alice link to a private directory of root in every way.
links_send_nothing() {
  on a 'sudo bash -c "umask 077; mkdir -p /srv/vault/{copied,bound,.relay}; echo secret | tee /srv/vault/{.,copied,bound,.relay}/secret"
    sudo install -d -o alice /srv/alice; mkdir /srv/alice/copied bound
    sudo bucket-relay add --copy files=/srv/alice/copied,settle=1s --copy files=~/bound,settle=1s --subdirectories --yes
    for dir in /srv/A /srv/alice/copied; do ln -s /srv/vault/secret $dir/file-link; ln -s /srv/vault $dir/dir-link; done' >/dev/null
  says a 'ln /etc/shadow /srv/A/hard-link' 'failed to create hard link'
  put_private /srv/alice/copied/after-links
  retry on b 'cat /srv/B/after-links'
  # Without the unit that probes the paths, systemd follows the link as if alice had created it just after the probe.
  on a 'sudo systemctl stop bucket-relay; sudo systemctl mask --runtime bucket-relay-prepare
    for dir in /srv/alice/copied bound /srv/ordered/.relay; do mv $dir $dir.real; ln -s /srv/vault/${dir##*/} $dir; done
    sudo systemctl start bucket-relay'
  reports a 'does not follow the symbolic link'
  reports a '/srv/ordered/.relay is a symbolic link'
  reports a 'redirects /home/alice/bound'
  on a 'sudo systemctl stop bucket-relay; sudo systemctl unmask --runtime bucket-relay-prepare
    for dir in /srv/alice/copied bound /srv/ordered/.relay; do rm $dir; mv $dir.real $dir; done; rm /srv/{A,alice/copied}/*-link'

  # The kernel has one setting for all hosts, so a file stands in for it.
  on a 'echo 0 >unprotected; sudo mount --bind unprotected /proc/sys/fs/protected_hardlinks'
  says a 'sudo bucket-relay add --read-all --yes' 'sysctl fs.protected_hardlinks=1'
  says a 'sudo systemctl start bucket-relay' 'failed'
  on a 'sudo systemctl stop bucket-relay; sudo umount /proc/sys/fs/protected_hardlinks; sudo systemctl start bucket-relay; echo >bound/restored'
  retry on b 'cat /srv/B/restored'
  says b 'echo [$(grep -rl secret /srv/B/*)]' '[]'
}

# blocked_order applies both remedies for an unreadable file in an ordered outbox.
blocked_order() {
  local name
  local -A remedy=([present]='grant [^`]*' [lasting]='add [^`]*')
  for name in present lasting; do
    put_private /srv/ordered/$name
    on a "echo >/srv/ordered/after-$name"
    run_advice "sudo bucket-relay spools | grep -A3 'file $name cannot be read'" "${remedy[$name]}"
    retry on b "cat /srv/B/$name /srv/B/after-$name"
  done
}

# from_a_person follows the remedy on a service that runs as alice, as it does after the quick start.
from_a_person() {
  says a 'sudo bucket-relay add --send files=/srv/A --subdirectories --read-all --yes' 'add --user bucket-relay, or --user alice'
  says a 'sudo bucket-relay add --read-all --user alice' 'not confirmed'
  says a 'sudo bucket-relay add --read-all' 'will run as bucket-relay instead of alice'
  put_private /srv/A/from-root
  run_advice 'sudo bucket-relay spools' 'add --read-all'
  says a 'sudo systemctl show -p User bucket-relay' User=bucket-relay
  on a 'echo own >$(mktemp -p .); mv tmp.* /srv/A/from-alice'
  retry on b 'cat /srv/B/from-root /srv/B/from-alice'
}

permissions() {
  local began=$SECONDS page=deploy/manual/tasks/permissions.md
  local join='sudo bucket-relay join a.invite --send files=/srv/A --start'
  on b 'sudo rm -rf /srv/B; sudo install -d -o bob /srv/B
    sudo bucket-relay init --collect files=/srv/B --collect probe=/srv/probe --read-all --yes --start' >/dev/null
  on a "sudo rm -rf /srv/A; sudo install -d -o alice /srv/A /srv/ordered; umask 077; echo $(on b 'sudo bucket-relay invite a --send files') >a.invite"
  says a "$join --read-all" 'not confirmed'
  on a "$join --read-all --yes; $join; sudo bucket-relay add --send files=/srv/ordered,ordered,settle=1s" >/dev/null
  run_advice 'sudo bucket-relay check' 'add --read-all=false'
  blocked_order
  run_section $page 'Withdraw the option'
  root_backups
  copies_stay_private
  only_the_node_reads
  links_send_nothing
  on a 'sudo useradd carol'
  run_section $page 'Give a user access'
  says a 'sudo bucket-relay add --user alice' 'who can read the queued copies'
  on_both 'sudo bucket-relay add --read-all=false' >/dev/null
  run_section $page "Change the service's user"
  from_a_person
  echo "tutorial: private files were sent, and no link was followed, in $((SECONDS - began))s"
}

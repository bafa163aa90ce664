# The part of .ci/tutorial that starts the service beside dead shares, and with unusual names. It runs on n1 after
# form_network. bindfs stands in for the server of a share.

# sends DIRECTORY NAME waits until a file has passed from an outbox of n1 to its inbox. DIRECTORY is a shell word.
sends() {
  on n1 "echo $2 >$1/$2"
  retry on n1 "cat scanned/$2"
}

# mount_share NAME POINT mounts a share. The unit NAME is its server.
mount_share() {
  on n1 "mkdir -p $1/scans; sudo mkdir -p $2; sudo systemd-run --quiet --collect --unit $1 bindfs -f -p a+rwX -o attr_timeout=0,entry_timeout=0 \$HOME/$1 $2"
  retry on n1 "test -d $2/scans"
}

unusual_names() {
  local name words=() i=0
  for name in "Bob's scans" '5" disks' 'a:b \ 50%'; do words+=("\$HOME/$(printf %q "$name")"); done
  on n1 "sudo bucket-relay add --collect scans=~/scanned --send scans=~/local,settle=1s ${words[*]/#/--send scans=}" >/dev/null
  for name in "${words[@]}"; do sends "$name" "name-$((++i))"; done
  says n1 "sudo bucket-relay add --send scans=~/$(printf %q "Bob's 5\" disks")" 'both an apostrophe and a quotation mark'
}

# private_share starts the service beside a dead and a hung share in a home directory.
private_share() {
  mount_share private /home/tester/nas
  on n1 'sudo bucket-relay add --send scans=~/nas/scans,settle=1s' >/dev/null
  on n1 'sudo systemctl kill --signal KILL private; sudo systemctl kill --signal KILL bucket-relay' # systemd restarts it
  reports n1 'nas/scans was unreachable when the service started: transport endpoint is not connected'
  sends local beside-private
  on n1 'sudo umount --lazy nas'
  mount_share private /home/tester/nas
  on n1 'sudo systemctl stop bucket-relay; sudo systemctl kill --signal STOP private; sudo systemctl start bucket-relay'
  reports n1 'nas/scans was unreachable when the service started: its disk or share does not respond'
  on n1 'sudo systemctl kill --signal CONT private'
  follow_remedy n1
  retry on n1 'state=$(sudo bucket-relay spools); [[ $state == *nas/scans* && $state != *stuck* ]]'
}

# failed_disk starts the service beside a failed local disk directly below /.
failed_disk() {
  on n1 'truncate -s 300M xfs.img; /sbin/mkfs.xfs -q xfs.img; sudo mkdir /failing; sudo mount xfs.img /failing
    sudo bucket-relay add --send scans=/failing/scans,settle=1s' >/dev/null
  on n1 'sudo systemctl stop bucket-relay; sudo xfs_io -x -c "shutdown -f" /failing; sudo systemctl start bucket-relay'
  sends local beside-failed
  reports n1 'input/output error'
  on n1 'sudo umount /failing; sudo mount xfs.img /failing'
  sends /failing/scans repaired
}

# covered_files hides files in an outbox while the service is stopped, and then in a closed outbox.
covered_files() {
  on n1 'mkdir volume; sudo mkdir /srv/late; sudo mount --bind volume /srv/late; sudo bucket-relay add --send scans=/srv/late,settle=1s' >/dev/null
  on n1 'sudo systemctl stop bucket-relay; sudo umount /srv/late; sudo touch /srv/late/at-boot
    sudo mount --bind volume /srv/late; sudo systemctl start bucket-relay'
  reports n1 'a mount hides the file "at-boot"'
  on n1 'sudo bucket-relay confirm /srv/late' >/dev/null
  retry on n1 'state=$(sudo bucket-relay spools); [[ $state != *"a mount hides"* ]]'
  on n1 'sudo bucket-relay add --send scans=~/old/out; sudo bucket-relay close ~/old/out --yes' >/dev/null # both restart
  on n1 'echo forgotten >old/out/forgotten; sudo mount -t tmpfs cover old'
  reports n1 'a mount hides the directory'
  on n1 '! sudo bucket-relay spools | grep at-boot' || fail "a restart has undone the confirmation"
  on n1 'sudo umount old; sudo rm -r old'
}

# failed_preparation starts the service although the step before it fails.
failed_preparation() {
  on n1 'printf "[Service]\nType=oneshot\nExecStart=false\n" | sudo tee /etc/systemd/system/bucket-relay-prepare.service >/dev/null
    sudo systemctl daemon-reload; sudo systemctl restart bucket-relay'
  sends local unprepared
}

shares() {
  local began=$SECONDS
  on n1 'sudo mount --make-rshared /'
  unusual_names
  private_share
  failed_disk
  mount_share dead /data/share
  on n1 'sudo bucket-relay add --send scans=/data/share/scans,settle=1s' >/dev/null
  on n1 'sudo systemctl kill --signal KILL dead; sudo systemctl restart bucket-relay'
  sends local beside-dead
  reports n1 'transport endpoint is not connected'
  on n1 'sudo bucket-relay add --send scans=/srv/more' >/dev/null || true # the exit code reports the share
  reports n1 /srv/more
  on n1 'sudo umount --lazy /data/share'
  says n1 'sudo bucket-relay add --dry-run --json | tr -d " \n"' '"written":[]'
  mount_share dead /data/share

  mount_share hung /nas
  on n1 'sudo bucket-relay add --send scans=/nas/scans,settle=1s' >/dev/null
  on n1 'sudo systemctl stop bucket-relay; sudo systemctl kill --signal STOP hung; sudo systemctl start bucket-relay'
  sends local beside-hung
  says n1 'sudo bucket-relay close /nas/scans' '/nas/scans does not respond'
  says n1 'sudo bucket-relay check --config /etc/bucket-relay/relay.yaml' '/nas/scans does not respond'
  on n1 'sudo systemctl kill --signal CONT hung'
  retry on n1 'sudo bucket-relay spools --json | grep -q /nas/scans; ! sudo bucket-relay spools | grep stuck'
  covered_files
  failed_preparation
  echo "tutorial: the service started beside a dead and a hung share, in $((SECONDS - began))s"
}

# The part of .ci/tutorial that copies directories. It runs on n2 after getting-started.md.

# only_reads DIRECTORY fails if the sandbox lets the service write there.
only_reads() {
  says n2 "sudo touch /proc/\$(sudo systemctl show -p MainPID --value bucket-relay)/root$1/probe" 'Read-only file system'
}

copies() {
  local began=$SECONDS dir before list='find disk nas own /srv/exports -printf "%p %T@ %C@ %n %m %u\n" | sort'
  local mount_nas='sudo systemd-run --quiet --collect --unit nas bindfs -f -p a+rX -o attr_timeout=0,entry_timeout=0 $HOME/nas /data/nas'
  on n2 "sudo mount --make-rshared /; sudo mkdir -p /data/ro /data/nas; sudo install -d -o tester /srv/exports; mkdir disk nas own
    echo 1 | tee disk/from-ro nas/from-nas own/from-home /srv/exports/skipped >/dev/null; sudo mount --bind -o ro disk /data/ro; $mount_nas"
  retry on n2 'test -e /data/nas/from-nas'
  before=$(on n2 "$list")
  says n2 'sudo bucket-relay add --copy runs=/data/ro' 'contains 1 file (2 B)'
  on n2 'sudo bucket-relay add --collect runs=~/runs --copy runs=/srv/exports --skip-existing
    sudo bucket-relay add --copy runs=/data/ro --copy runs=/data/nas --copy runs=~/own --yes
    sudo sed -i "/copy: .data.nas/a\    settle: 2s" /etc/bucket-relay/relay.yaml; sudo bucket-relay reload
    sudo bucket-relay check --config /etc/bucket-relay/relay.yaml' >/dev/null
  retry on n2 'rm runs/from-ro'
  retry on n2 'rm runs/from-home'
  retry on n2 'rm runs/from-nas'
  for dir in /data/nas /srv/exports /home/tester/own; do only_reads $dir; done
  [[ $(on n2 "$list") == "$before" ]] || fail "a copied directory has changed"

  retry on n2 'sudo umount /data/nas'
  reports n2 'no file system is mounted at /data/nas'
  retry on n2 "$mount_nas"
  retry on n2 'state=$(sudo bucket-relay spools); [[ $state != *stuck* ]]'
  on n2 'sudo systemctl kill --signal STOP nas'
  reports n2 'an operation on /data/nas has been running'
  on n2 'echo 2 >/srv/exports/beside-hung'
  retry on n2 'rm runs/beside-hung'
  on n2 'sudo systemctl kill --signal CONT nas; sudo bucket-relay close ~/own --yes; echo 3 >disk/last' >/dev/null
  retry on n2 'rm runs/last'
  [[ -z $(on n2 'ls runs') ]] || fail "a skipped or copied file has arrived: $(on n2 'ls runs')"
  on n2 'mkdir -m 0700 private'
  says n2 'sudo bucket-relay add --copy runs=~/private' 'let user bucket-relay read the files'
  echo "tutorial: directories were copied from a read-only mount and a FUSE mount, in $((SECONDS - began))s"
}

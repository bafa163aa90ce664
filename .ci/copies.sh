# The part of .ci/tutorial that copies directories. It runs on n2 after form_network.

# only_reads DIRECTORY fails if the sandbox lets the service write there.
only_reads() {
  says n2 "sudo touch /proc/\$(sudo systemctl show -p MainPID --value bucket-relay)/root$1/probe" 'Read-only file system'
}

# all_arrive NAME DIRECTORY… writes a file into each directory, and waits for the files in the inbox ~/nightly.
all_arrive() {
  local dir
  on n2 "for dir in ${*:2}; do echo $1 | sudo tee \$dir/$1\${dir//\//-}; done" >/dev/null
  for dir in "${@:2}"; do retry on n2 "rm nightly/$1${dir//\//-}"; done
}

# follows_replaced_directories acts as a nightly job in each kind of place that the sandbox knows.
follows_replaced_directories() {
  local dirs=({/home/tester,/root,/tmp,/srv,/data}/job/export) pid show_pid='sudo systemctl show -p MainPID --value bucket-relay'
  local for_each="for dir in ${dirs[*]}; do"
  on n2 "sudo mkdir -p ${dirs[*]}; sudo bucket-relay add $(printf -- '--copy nightly=%s,settle=1s ' "${dirs[@]}") --yes" >/dev/null
  all_arrive first "${dirs[@]}"
  pid=$(on n2 "$show_pid")
  on n2 "$for_each sudo rm -r \$dir; sudo mkdir \$dir; done"
  all_arrive recreated "${dirs[@]}"
  on n2 'sudo mount --mkdir -t tmpfs inner job/export/.inner'
  on n2 "$for_each sudo mkdir \$dir.new; sudo mv \$dir \$dir.old; sudo mv \$dir.new \$dir; done"
  all_arrive renamed "${dirs[@]}"
  on n2 'sudo umount job/export.old/.inner' || fail "the change of the sandbox has removed a mount of the host"
  [[ $(on n2 "$show_pid") == "$pid" ]] || fail "a replaced directory has restarted the node"
  only_reads /home/tester/job/export
  [[ $(on n2 "sudo ls /proc/$pid/root/home/tester/job") == export ]] || fail "the service sees more than the copied directory"

  on n2 "sudo rm -r ${dirs[*]%/export}; sudo kill -KILL $pid"
  reports n2 'was missing when the service started'
  on n2 'mkdir job; ln -s /etc job/export'
  retry on n2 'log=$(sudo journalctl -u bucket-relay-rebind); [[ $log == *"cannot open $HOME/job/export"* ]]'
  on n2 "rm job/export; sudo mkdir -p ${dirs[*]}"
  all_arrive late "${dirs[@]}"
}

follows_a_disk_in_a_home_directory() {
  local usb=/home/tester/usb
  on n2 "mkdir $usb; echo 1 >$usb/underneath; sudo mount -t tmpfs usb $usb; sudo bucket-relay add --copy nightly=$usb,settle=1s --yes" >/dev/null
  all_arrive mounted $usb
  on n2 "sudo umount $usb"
  reports n2 "no file system is mounted at $usb"
  on n2 "sudo mount -t tmpfs usb $usb"
  all_arrive remounted $usb
}

# moves_the_staging_area moves it with a waiting file: from the data directory to a disk, and on to a home directory.
moves_the_staging_area() {
  local staging
  on n2 'sudo mkdir -p /mnt/big; sudo mount -t tmpfs big /mnt/big; mkdir dumps; echo 1 >dumps/sent
    sudo bucket-relay add --copy nightly=~/dumps,settle=1s --yes' >/dev/null
  retry on n2 'rm nightly/sent'
  on n2 'sudo bucket-relay add --copy nightly=~/dumps,send_window=$(date -ud "2 hours" +%H:00)-$(date -ud "3 hours" +%H:00); echo 2 >dumps/waiting' >/dev/null
  retry on n2 'sudo find /var/lib/bucket-relay -name "*waiting" | grep -q .'
  for staging in /mnt/big/staging /home/tester/staging; do
    on n2 "sudo bucket-relay add --copy nightly=~/dumps --staging $staging" >/dev/null
    retry on n2 "sudo test -e $staging/.copy/log"
  done
  on n2 'sudo bucket-relay add --copy nightly=~/dumps,no-send_window' >/dev/null
  retry on n2 'rm nightly/waiting'
  all_arrive staged /home/tester/dumps
  retry on n2 'state=$(sudo bucket-relay spools); [[ $state != */mnt/big* ]]; sudo umount /mnt/big'
  [[ -z $(on n2 'ls nightly') ]] || fail "a hidden or repeated file has arrived: $(on n2 'ls nightly')"
}

copies() {
  local began=$SECONDS dir before list='find disk nas own /srv/exports -printf "%p %T@ %C@ %n %m %u\n" | sort'
  local mount_nas='sudo systemd-run --quiet --collect --unit nas bindfs -f -p a+rX -o attr_timeout=0,entry_timeout=0 $HOME/nas /data/nas'
  on n2 "sudo mount --make-rshared /; sudo mkdir -p /data/ro /data/nas; sudo install -d -o tester /srv/exports; mkdir disk nas own
    echo 1 | tee disk/from-ro nas/from-nas own/from-home /srv/exports/skipped >/dev/null; sudo mount --bind -o ro disk /data/ro; $mount_nas"
  retry on n2 'test -e /data/nas/from-nas'
  before=$(on n2 "$list")
  says n2 'sudo bucket-relay add --copy runs=/data/ro' 'contains 1 file (2 B)'
  on n2 'sudo bucket-relay add --collect runs=~/runs --copy runs=/srv/exports,settle=1s --skip-existing
    sudo bucket-relay add --copy runs=/data/ro,settle=1s --copy runs=/data/nas --copy runs=~/own,settle=1s --yes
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
  on n2 'sudo bucket-relay add --collect nightly=~/nightly' >/dev/null
  follows_replaced_directories
  follows_a_disk_in_a_home_directory
  moves_the_staging_area
  echo "tutorial: directories were copied from a read-only mount and a FUSE mount, in $((SECONDS - began))s"
}

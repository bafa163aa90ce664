# The part of .ci/tutorial that unmounts, swaps and mounts disks under the running service. It continues
# .ci/two-machines.sh on the hosts a and b.

# new_disk HOST NAME creates the image NAME.img, which has an empty directory "spool" for the host's user.
new_disk() {
  on "$1" "mkdir -p $2/spool; truncate -s 512M $2.img; /sbin/mkfs.ext4 -q -O ^has_journal -E root_owner -d $2 $2.img"
}

# reports HOST TEXT waits until `spools` shows the text.
reports() {
  retry on "$1" "state=\$(sudo bucket-relay spools); echo \"\$state\"; [[ \$state == *'$2'* ]]" >/dev/null
}

# follow_remedy HOST runs the restart that `spools` advises.
follow_remedy() {
  local command
  command=$(on "$1" 'sudo bucket-relay spools' | grep -o 'sudo systemctl [^`]*' | sort -u) || fail "no remedy on $1 has a command"
  on "$1" "$command"
}

# stays FILE waits until the sender has tried to deliver a file, and fails unless the sender still has it.
stays() {
  reports a backoff
  on a "sudo find /disk/spool usb-out -name '*$1' | grep -q ." || fail "the sender has given $1 to a disk that is not mounted"
}

# arrives PATH waits for a file on b. The reload ends the sender's backoff, also if it reports a stuck outbox.
arrives() {
  retry eval "on a 'sudo bucket-relay reload &>/dev/null || true'; on b 'cat $1'"
}

# One inbox is in a directory of its disk, which the sandbox opens with ReadWritePaths. The other is a mount
# point in a home directory, which needs BindPaths.
set_up_disks() {
  new_disk a first
  new_disk b first
  new_disk b second
  new_disk b stick
  # systemd shares the mounts on a real host, but not in a container.
  on_both 'sudo mount --make-rshared /; sudo mkdir -p /disk; sudo mount first.img /disk'
  on b 'mkdir usb; sudo mount stick.img usb; sudo rmdir usb/*'
  on b 'sudo bucket-relay init --collect files=/disk/spool --collect usb=$HOME/usb --user bob --start' >/dev/null
  on a "umask 077; echo $(on b 'sudo bucket-relay invite a --send files --send usb >a.invite; cat a.invite') >a.invite; mkdir usb-out"
  on a 'sudo bucket-relay join a.invite --send files=/disk/spool,settle=1s --send usb=$HOME/usb-out,settle=1s --user alice --start' >/dev/null
}

# use_stored_drop_in gives b the drop-in that version 0.5.0 stored. No upgrade rewrites that file.
use_stored_drop_in() {
  on b 'printf "%s\n" [Service] User=$(id -u) Group=$(id -g) ProtectHome=tmpfs ReadWritePaths=\"-/disk/spool\" BindPaths=\"-$HOME/usb\" |
    sudo tee /etc/systemd/system/bucket-relay.service.d/50-setup.conf >/dev/null; sudo systemctl daemon-reload; sudo systemctl restart bucket-relay'
}

# unmount_inboxes NAME unmounts both disks of b, and sends a file to each inbox before the periodic check can notice.
unmount_inboxes() {
  on a "echo before $1 | tee /disk/spool/before-$1 >usb-out/before-$1"
  arrives "/disk/spool/before-$1 usb/before-$1"
  on b 'sudo umount /disk usb'
  on a "echo $1 | tee /disk/spool/$1.data >usb-out/$1.usb"
  reports b 'has unmounted the disk of /disk/spool'
  reports b 'has unmounted the disk of /home/bob/usb'
  stays "$1.data"
  stays "$1.usb"
  ! on b 'sudo bucket-relay status --check' &>/dev/null || fail "the status is ok without the disks"
}

disks() {
  local began=$SECONDS
  set_up_disks
  unmount_inboxes remounted
  on b 'sudo mount first.img /disk; sudo mount stick.img usb'
  arrives '/disk/spool/remounted.data usb/remounted.usb'

  use_stored_drop_in
  unmount_inboxes swapped
  on b 'sudo mount second.img /disk'
  follow_remedy b
  reports b 'sudo bucket-relay confirm /disk/spool'
  stays swapped.data
  on b 'sudo bucket-relay confirm /disk/spool' >/dev/null
  arrives /disk/spool/swapped.data
  reports b 'is not mounted at /home/bob/usb' # the restart must not turn the bare mount point into the inbox
  stays swapped.usb
  on b 'sudo mount stick.img usb'
  arrives usb/swapped.usb

  on a 'sudo umount /disk; mv usb-out away'
  reports a 'another disk or directory at /home/alice/usb-out'
  reports a 'has unmounted the disk of /disk/spool'
  follow_remedy a
  reports a 'is not mounted at /disk'
  on a 'sudo bucket-relay reload &>/dev/null || true' # waits for the end of the start, from which the node watches /disk
  on a 'sudo install -d -o alice /disk/spool; echo early >/disk/spool/early'
  on a 'sudo mount first.img /disk; echo late >/disk/spool/late'
  arrives /disk/spool/late
  reports a 'a mount hides the file "early"'
  on a 'mkdir under; sudo mount --bind / under; mv under/disk/spool/early /disk/spool; sudo umount -l under'
  arrives /disk/spool/early
  retry on a 'state=$(sudo bucket-relay spools); [[ $state != *"a mount hides"* ]]'
  on a 'mv away usb-out; echo hidden >usb-out/hidden'
  reports a '/home/alice/usb-out was missing when the service started'
  follow_remedy a
  arrives usb/hidden
  echo "tutorial: no file went to an unmounted disk, in $((SECONDS - began))s"
}

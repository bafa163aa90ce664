# Tests that `each --start` opens the named devices and no others. .ci/packages calls opens_devices in its booted system.
#
# All devices are stand-ins. Those with the numbers 1:5 behave like /dev/zero, which systemd's device policy always allows.
# Those with the major number 60, which is reserved for local use, have no driver and are subject to that policy.

with_devices() { # with_devices DIR runs the scenario on a fresh system
  dpkg --no-triggers -i "$1"/old/*.deb
  useradd --create-home --skel "$(mktemp -d)" tester
  opens_devices
}

opens_devices() {
  local began=$SECONDS start=(bucket-relay each /srv/gpu/in --out /srv/gpu/out --start) unit=bucket-relay-each@gpu
  local by_path=/dev/dri/by-path/pci-0000:00:02.0-render by_id=/dev/serial/by-id/usb-Acme_100%i-port0
  create_devices
  install -d -o bucket-relay /srv/gpu/{,in,out}
  opens_only_a_named_directory
  opens_devices_of_the_command_line
  follows_a_link_to_a_device
  names_a_missing_group
  waits_for_a_device
  closes_devices
  echo "packages: --start opened only the named devices in $((SECONDS - began))s"
}

create_devices() {
  [[ $(findmnt --noheadings --output SOURCE /dev | tail -n 1) == own-devices ]] || fail "the system shares /dev with this machine"
  mkdir -p /dev/{dri/by-path,serial/by-id,nvidia-caps}
  mknod -m 0666 /dev/frames c 1 5
  mknod -m 0666 /dev/dri/card0 c 60 0
  mknod -m 0666 /dev/dri/renderD128 c 60 1
  mknod -m 0666 /dev/ttyUSB0 c 60 2
  mknod -m 0666 /dev/nvidia0 c 60 3
  mknod -m 0666 /dev/nvidiactl c 60 4
  mknod -m 0666 /dev/nvidia-caps/cap1 c 60 5
  mknod -m 0666 /dev/other c 60 6
  mknod -m 0666 /dev/disc b 60 0
  ln -s ../renderD128 $by_path
  ln -s ../../ttyUSB0 $by_id
  # The probe prints the devices that it may read and write. It does not name them on its command line.
  install /dev/stdin /usr/local/bin/probe <<'END'
#!/bin/sh
for path in /dev/frames /dev/dri/* /dev/dri/by-path/* /dev/serial/by-id/* /dev/ttyUSB* /dev/nvidia* /dev/nvidia-caps/* /dev/other /dev/disc; do
  [ ! -d "$path" ] && [ -r "$path" ] && [ -w "$path" ] && printf '%s ' "$path"
done
echo .
END
}

# job_prints TEXT runs one job, and compares its output.
job_prints() {
  rm -f /srv/gpu/out/job
  arrives /srv/gpu/in job
  eventually "the job ends" test -s /srv/gpu/out/job
  [[ $(</srv/gpu/out/job) == "$1" ]] || fail "the job has printed '$(</srv/gpu/out/job)', not '$1'"
}

can_use() { job_prints "${*:+$* }."; } # can_use DEVICE…: the probe can use exactly these devices

opens_only_a_named_directory() {
  local pid
  prints "devices    $by_path /dev/dri/card0 /dev/dri/renderD128" "${start[@]}" --allow /dev/dri -- probe
  can_use /dev/dri/card0 /dev/dri/renderD128 $by_path
  pid=$(systemctl show -p MainPID --value $unit)
  [[ ! -e /proc/$pid/root/dev/other ]] || fail "the service sees a device that was not allowed"
  mknod -m 0666 /dev/dri/card1 c 60 7 # the service sees it, so only the device policy keeps it closed
  can_use /dev/dri/card0 /dev/dri/renderD128 $by_path
  rm /dev/dri/card1

  rejects 'would open all devices' "${start[@]}" --allow /dev -- probe
  rejects '/dev/dri/card9 names no device' "${start[@]}" --allow /dev/dri/card9 -- probe
  [[ -e /proc/$pid ]] || fail "a failed check has restarted the service"
  "${start[@]}" --allow '/dev/nvidia*' --allow /dev/disc -- probe
  can_use /dev/nvidia0 /dev/nvidiactl /dev/nvidia-caps/cap1 /dev/disc
}

opens_devices_of_the_command_line() {
  "${start[@]}" --env PORT=/dev/ttyUSB0 -- probe -vaapi_device /dev/dri/renderD128 --device=/dev/disc
  can_use /dev/dri/renderD128 /dev/ttyUSB0 /dev/disc
  "${start[@]}" -- sh -c 'echo frame >/dev/frames && head -c 4 /dev/frames | wc -c'
  job_prints 4
}

follows_a_link_to_a_device() {
  "${start[@]}" -- probe -init_hw_device vaapi=gpu:$by_path
  can_use /dev/dri/renderD128 $by_path
  ln -s /dev/frames /home/tester/camera
  ln -s /dev/serial/by-id /opt/ports
  chown -h tester /home/tester/camera
  rejects /home/tester/camera "${start[@]}" --allow /home/tester/camera -- probe # tester does not own the device
  ln -s /dev/frames /home/camera # the sandbox hides /home
  "${start[@]}" -- sh -c 'head -c 4 /home/camera | wc -c'
  job_prints 4
  "${start[@]}" --allow /opt/ports -- probe
  can_use $by_id /dev/ttyUSB0
  "${start[@]}" --allow $by_id -- probe
  can_use $by_id /dev/ttyUSB0

  mknod -m 0666 /dev/ttyUSB1 c 60 8 # after a boot, the link leads to another name, and ttyUSB0 is another device
  ln -sf ../../ttyUSB1 $by_id
  systemctl restart $unit
  can_use $by_id
  "${start[@]}" --allow /dev/serial -- probe
  ln -sf ../../ttyUSB0 $by_id
  systemctl restart $unit
  can_use $by_id /dev/ttyUSB0
}

names_a_missing_group() {
  local remedy
  groupadd gpu-users
  chgrp gpu-users /dev/dri/{card0,renderD128}
  chmod 0660 /dev/dri/card0
  prints 'note: the user bucket-relay cannot use /dev/dri/card0 without the group gpu-users' "${start[@]}" --allow /dev/dri -- probe
  chmod 0660 /dev/dri/renderD128
  prints 'note: the user bucket-relay cannot use /dev/dri/renderD128 without the group gpu-users' "${start[@]}" -- probe /dev/dri/renderD128
  remedy=$(! "${start[@]}" --allow /dev/dri -- probe 2>&1)
  [[ $remedy != *--allow* ]] || fail "the remedy repeats --allow: $remedy"
  bash -exc "$(grep -oP "run 'sudo \K[^']+" <<<"$remedy")"
  "${start[@]}" --allow /dev/dri -- probe
  can_use /dev/dri/card0 /dev/dri/renderD128 $by_path
  chmod 0600 /dev/other
  rejects 'udev rule' "${start[@]}" --allow /dev/other -- probe
  chmod 0666 /dev/other
}

# waits_for_a_device starts the service before the driver has created the devices, as a boot can.
waits_for_a_device() {
  mv /dev/dri /dev/dri.later
  ! systemctl restart $unit || fail "the service has started without its devices"
  mv /dev/dri.later /dev/dri
  can_use /dev/dri/card0 /dev/dri/renderD128 $by_path
}

closes_devices() {
  "${start[@]}" -- probe /dev/null /dev/stdin --log=/dev/stderr '--exclude=/dev/*' /dev/dri/card9
  can_use
  ! grep /dev/ /etc/systemd/system/$unit.service.d/* || fail "the drop-in still names a device"
  "${start[@]}" --allow /dev/dri -- probe
  bucket-relay each /srv/gpu/in --stop
  [[ -z $(find /etc/systemd /run/systemd/system* /etc/bucket-relay /var/lib/bucket-relay-each -name '*gpu*') ]] || fail "--stop has left files"
}

# Functions that start a temporary copy of this system. Call them as root, in new mount, network and
# PID namespaces. The copy is in memory and disappears with the namespaces.

# copy_system DIR mounts an overlay of the root file system at DIR/root. $SYSTEM_ROOT selects another system,
# which gets the checkout and the directory $debs from this one.
copy_system() {
  local top=$1 dir
  mkdir "$top"
  mount -t tmpfs tmpfs "$top"
  mkdir "$top"/{upper,work,root}
  mount -t overlay -o "lowerdir=${SYSTEM_ROOT:-/},upperdir=$top/upper,workdir=$top/work" overlay "$top"/root
  mount -t proc proc "$top"/root/proc
  mount --rbind /dev "$top"/root/dev
  mount -t tmpfs tmpfs "$top"/root/run
  mount -t tmpfs tmpfs "$top"/root/srv
  for dir in ${SYSTEM_ROOT:+"$PWD" ${debs:+"$debs"}}; do
    mount --bind --mkdir "$dir" "$top/root$dir"
  done
  ip link set lo up
}

# separate_devices ROOT gives a copy its own /dev with only the standard entries. Otherwise a device that a test
# creates would appear on this machine.
separate_devices() {
  local dir
  mount -t tmpfs -o mode=0755 own-devices "$1"/dev
  cp -a /dev/{null,zero,full,random,urandom,tty,ptmx,fd,stdin,stdout,stderr} "$1"/dev
  for dir in pts shm; do
    mkdir "$1/dev/$dir"
    mount --bind "/dev/$dir" "$1/dev/$dir"
  done
}

# boot ROOT UNIT replaces this process with systemd, which starts UNIT and none of this machine's
# services. It also needs new IPC, UTS and cgroup namespaces. The copy shares this machine's kernel,
# so its sysctls are read-only and its modprobe always fails.
boot() {
  disable_services "$1"
  start_systemd "$@"
}

# boot_repeatedly ROOT UNIT is like boot, but boots the copy again whenever its systemd ends, as after a reboot or a
# kill. The copy keeps its files, except for /run. Each boot also starts the services that the copy has enabled.
boot_repeatedly() {
  disable_services "$1"
  rm -rf "$1"/lib/systemd/system/multi-user.target.wants
  printf '[Unit]\nWants=multi-user.target\n' >>"$1/etc/systemd/system/$2"
  export -f start_systemd
  while :; do
    unshare --mount --pid --fork --kill-child bash -ec \
      'mount -t proc proc "$0"/proc; mount -t tmpfs -o mode=0755 tmpfs "$0"/run; start_systemd "$0" "$1"' "$@" || true
    sleep 0.2
  done
}

disable_services() { # disable_services ROOT
  local root=$1
  ln -sf /bin/false "$root"/sbin/modprobe
  rm -rf "$root"/etc/systemd/system/*.wants
  ln -s /dev/null "$root"/etc/systemd/system/systemd-tmpfiles-setup.service # it would empty /tmp, where the checkout may be
  ln -sf /dev/null "$root"/etc/systemd/system/tmp.mount # it would hide /tmp
}

start_systemd() { # start_systemd ROOT UNIT
  local root=$1
  mount -t sysfs -o ro sysfs "$root"/sys
  mount --bind -o ro "$root"/proc/sys "$root"/proc/sys
  # With version 1, systemd would also use version 2, and share those cgroups with the other copies.
  mount -t cgroup2 cgroup2 "$root"/sys/fs/cgroup
  exec env -i container=other PATH=/usr/sbin:/usr/bin:/sbin:/bin chroot "$root" /lib/systemd/systemd --system --unit="$2"
}

# Runs in the guest before the tests. It installs the program, and exports /export by SMB and NFS.
set -euo pipefail

install bucket-relay /usr/local/bin/
install -m 644 ./*.service /etc/systemd/system/
systemd-sysusers "$PWD/sysusers.conf"
install -d /etc/bucket-relay
install -d -o alice -g alice -m 777 /export

serve_smb() {
  cat >/etc/samba/smb.conf <<END
[global]
smb ports = 445
interfaces = 127.0.0.1/8
load printers = no
[files]
path = /export
read only = no
END
  printf 'secret\nsecret\n' | smbpasswd -s -a alice
  printf 'username=alice\npassword=secret\n' >/etc/nas.credentials
  systemctl start smbd
  modprobe cifs
}

serve_nfs() {
  echo '/export 127.0.0.1(rw,root_squash,no_subtree_check)' >/etc/exports
  # After a start, the server opens no new file during its grace time, which is 90 seconds by default.
  printf '[nfsd]\ngrace-time = 10\nlease-time = 10\n' >/etc/nfs.conf
  systemctl start nfs-server rpc-statd
  modprobe -a nfsv3 nfsv4
}

serve_smb &
serve_nfs
modprobe -a loop vfat exfat btrfs
wait $!

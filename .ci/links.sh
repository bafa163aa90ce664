# The part of .ci/tutorial in which the user bob replaces the service's directories with symbolic links. It needs the
# host b without a node. The service has the package's default settings, and sends to its own inboxes.

received=/srv/relay/in/c

# rejects_link DIRECTORY TARGET waits until the node names the link, and the real path as the remedy.
rejects_link() {
  reports b "does not follow the symbolic link \"$1\", because user bob"
  reports b "use the real path \"$2\""
}

# passes NAME DIRECTORY… puts a file into each directory, and waits for it in the inbox.
passes() {
  local dir
  on b "for dir in ${*:2}; do echo $1 | sudo tee \$dir/$1\${dir//\//-}; done" >/dev/null
  for dir in "${@:2}"; do retry on b "sudo rm $received/$1${dir//\//-} || { sudo bucket-relay spools; false; }"; done
}

nothing_has_leaked() {
  says b "echo [\$(sudo ls --ignore='waits*' $received)]" '[]' # the scenario's own files may arrive at any time
  says b 'echo [$(sudo ls -A /srv/private)]' '[marker]'
  says b 'echo [$(sudo ls -A /etc/bucket-relay)]' "[$configuration]"
  says b 'sudo bucket-relay trace marker --json | jq -c .steps' '[]'
}

# every_kind_of_directory replaces each kind, in a running node and before its start. Only the service can read the targets.
every_kind_of_directory() {
  local kinds=(copied out in archive staging) kind target
  local for_each="cd /srv/lab; for kind in ${kinds[*]}; do"
  for target in /etc/bucket-relay /var/lib/bucket-relay /srv/private; do
    on b "$for_each mv \$kind \$kind.real; ln -s $target \$kind; done"
    [[ $target == /etc/* ]] || on b 'sudo systemctl restart bucket-relay'
    on b 'for dir in /srv/kept /srv/staged /srv/for-in; do echo waits | sudo tee $dir/waits; done' >/dev/null
    for kind in "${kinds[@]}"; do
      rejects_link "/srv/lab/$kind" $target
    done
    for kind in "${kinds[@]}"; do
      says b 'sudo bucket-relay check' "does not follow the symbolic link \"/srv/lab/$kind\""
    done
    ! on b 'sudo bucket-relay wait /srv/lab/copied --timeout 2s' &>/dev/null || fail "wait accepts a rejected link"
    passes "beside${target//\//-}" /srv/healthy
    nothing_has_leaked
    on b "$for_each rm \$kind; mv \$kind.real \$kind; done"
    retry on b 'sudo bucket-relay wait --timeout 20s; sudo bucket-relay status --check' >/dev/null
    on b "sudo sh -c 'rm -f $received/waits* /srv/staged/waits /srv/lab/in/waits*'"
  done
  passes restored /srv/lab/copied /srv/lab/out /srv/kept /srv/staged
}

# renamed_link_of_root lets bob move a link that root has left in bob's directory.
renamed_link_of_root() {
  on b 'cd /srv/lab; sudo ln -s /srv/private shortcut; mv copied copied.real; mv shortcut copied'
  rejects_link /srv/lab/copied /srv/private
  nothing_has_leaked
  on b 'cd /srv/lab; rm copied; mv copied.real copied'
}

# links_in_a_home_directory covers the bind mounts, for which systemd follows any link.
links_in_a_home_directory() {
  local export=/home/bob/export
  on b 'sudo install -d -m 700 /home/other; sudo install -d /home/other/docs; echo secret | sudo tee /home/other/docs/marker' >/dev/null
  on b 'mv export export.real; ln -s /home/other/docs export'
  reports b "$export leads through a new symbolic link"
  on b 'sudo systemctl restart bucket-relay'
  rejects_link $export /home/other/docs

  # The unit swap makes the link just after the probe.
  on b 'rm export; mv export.real export
    printf "%s\n" [Unit] After=bucket-relay-prepare.service Before=bucket-relay.service [Service] Type=oneshot User=bob \
      "ExecStart=sh -c \"cd /home/bob; mv export export.real; ln -s /home/other/docs export\"" | sudo tee /run/systemd/system/swap.service
    sudo systemctl daemon-reload; sudo systemctl stop bucket-relay; sudo systemctl start bucket-relay swap' >/dev/null
  reports b "redirects $export to \"/home/other/docs\""
  nothing_has_leaked

  on b 'rm export; ln -s export.real export; sudo systemctl restart bucket-relay'
  passes own-link $export
  on b 'mkdir next; ln -sfn next export'
  reports b "$export leads through a new symbolic link"
  on b 'sudo systemctl restart bucket-relay'
  passes next-link $export
}

# legitimate_links has a link of root to a disk, a deploy user's link, and a bind mount of the administrator.
legitimate_links() {
  on b 'sudo sh -c "mkdir /mnt/disk /mnt/source; mount -t tmpfs -o mode=755 disk /mnt/disk
      mv /srv/healthy /srv/healthy.old; ln -s /mnt/disk /srv/healthy"
    umask 002; cd /srv/lab; chmod g+w .; mkdir -p releases/1; mv copied copied.old; ln -s /srv/lab/releases/1 copied
    printf "%s\n" [Service] BindReadOnlyPaths=/mnt/source:/srv/staged | sudo tee /etc/systemd/system/bucket-relay.service.d/override.conf
    sudo systemctl daemon-reload; sudo systemctl restart bucket-relay' >/dev/null
  passes linked /srv/healthy /srv/lab/copied /mnt/source
}

# copy_of_etc is the job of an administrator who means it.
copy_of_etc() {
  on b 'sudo bucket-relay add --collect etc=/srv/etc,tree --copy "etc=/etc,tree,match=hostname,match=*.key,match=*.yaml" --read-all --yes' >/dev/null
  retry on b 'sudo cmp /etc/hostname /srv/etc/hostname; sudo bucket-relay wait /etc --timeout 20s' >/dev/null
  says b 'sudo bucket-relay status' "1 of the node's own (bucket-relay)"
  on b 'sudo test ! -e /srv/etc/bucket-relay' || fail "the node has sent its own configuration"
}

links() {
  local began=$SECONDS configuration
  on b 'sudo dpkg --no-triggers -i bucket-relay_*.deb; sudo mount --make-rshared /; sudo chmod 755 /srv
    sudo install -d -o bob /srv/lab; sudo mkdir /srv/{healthy,kept,staged,for-in}; mkdir export /srv/lab/{copied,out,in,archive}
    sudo install -d -o bucket-relay -m 700 /srv/private; echo secret | sudo install -o bucket-relay -m 600 /dev/stdin /srv/private/marker
    sudo bucket-relay init --collect c --collect d=/srv/lab/in --send c=/srv/lab/out,settle=1s --send d=/srv/for-in,settle=1s --yes \
      --copy c=/srv/lab/copied,settle=1s --copy c=/srv/healthy,settle=1s --copy c=~/export,settle=1s --advertise 127.0.0.1 --start
    sudo bucket-relay add --send c=/srv/kept,settle=1s --archive /srv/lab/archive --yes
    sudo bucket-relay add --copy c=/srv/staged,settle=1s --staging /srv/lab/staging --yes' >/dev/null
  says b 'sudo systemctl show -p User -p AmbientCapabilities bucket-relay | sort | xargs' 'AmbientCapabilities=cap_lease User=bucket-relay'
  configuration=$(on b 'echo $(sudo ls -A /etc/bucket-relay)')
  passes first /srv/lab/copied /srv/lab/out /srv/kept /srv/staged /home/bob/export
  every_kind_of_directory
  renamed_link_of_root
  links_in_a_home_directory
  legitimate_links
  copy_of_etc
  echo "tutorial: no link of a user gave access to the service's files, in $((SECONDS - began))s"
}

#!/bin/sh
# Runs before a removal. An upgrade passes `upgrade` (deb) or 1 (rpm), and the services keep running.
# A failure must not block the removal.
set -e
config=/etc/bucket-relay/relay.yaml
if [ "$1" = 0 ] && [ -e $config ]; then # rpm renames the file to .rpmsave, and postremove.sh restores it
  cp -a $config $config.kept || rm -f $config.kept || true
fi
[ -d /run/systemd/system ] || exit 0
case $1 in
  remove | 0)
    systemctl stop 'bucket-relay-each@*' 'bucket-relay-fetch@*' 'bucket-relay-work@*' || true
    systemctl disable bucket-relay-each@.service bucket-relay-fetch@.service bucket-relay-work@.service || true # disables every instance
    systemctl disable --now bucket-relay || true
    ;;
esac

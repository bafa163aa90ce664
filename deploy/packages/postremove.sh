#!/bin/sh
# Runs after a removal, an upgrade or a purge. The data directory, the outboxes, the inboxes and their
# owner are never removed, because they may hold undelivered files.
set -e
config=/etc/bucket-relay/relay.yaml
if [ "$1" = 0 ] && [ -e $config.kept ]; then # see preremove.sh
  mv $config.kept $config
fi
rm -f /run/systemd/system.control/bucket-relay*.service.d/50-setup.conf # the next start writes them again
case $1 in
  remove | 0) [ ! -d /run/systemd/system ] || systemctl daemon-reload || true ;;
  purge)
    rm -f $config /etc/systemd/system/bucket-relay*.service.d/50-setup.conf
    rmdir /etc/bucket-relay 2>/dev/null || true # it may still hold the network key or credentials
    ;;
esac

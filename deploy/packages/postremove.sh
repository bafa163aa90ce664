#!/bin/sh
# Runs after a removal, an upgrade or a purge. The data directory, the outboxes, the inboxes and their
# owner are never removed, because they may hold undelivered files.
set -e
case $1 in
  remove | 0) [ ! -d /run/systemd/system ] || systemctl daemon-reload || true ;;
  purge) rm -f /etc/systemd/system/bucket-relay.service.d/50-setup.conf ;; # it belongs to the purged configuration
esac

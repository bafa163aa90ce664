#!/bin/sh
# Runs before a removal. An upgrade passes `upgrade` (deb) or 1 (rpm), and the service keeps running.
set -e
case $1 in
  remove | 0) [ ! -d /run/systemd/system ] || systemctl disable --now bucket-relay || true ;; # a failure must not block the removal
esac

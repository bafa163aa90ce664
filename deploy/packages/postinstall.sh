#!/bin/sh
# Runs after an installation or an upgrade.
set -e

if command -v systemd-sysusers >/dev/null; then
  systemd-sysusers bucket-relay.conf
elif ! getent passwd bucket-relay >/dev/null; then
  useradd --system --user-group --home-dir /var/lib/bucket-relay --shell /usr/sbin/nologin bucket-relay
fi
[ -e /var/lib/bucket-relay ] || install -d -o bucket-relay -g bucket-relay -m 0750 /var/lib/bucket-relay
config=/etc/bucket-relay/relay.yaml
if [ "$1" = configure ] && [ -z "$2" ] && [ ! -e $config ] && [ ! -L $config ]; then # the first installation of a deb
  install -m 0644 /usr/share/bucket-relay/relay.yaml $config
fi
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
  # A new installation is not configured yet, so only a running service is restarted.
  systemctl try-restart bucket-relay || echo "bucket-relay was not restarted: see 'systemctl status bucket-relay'" >&2
  systemctl try-restart 'bucket-relay-each@*' 'bucket-relay-fetch@*' || echo "a service of each or fetch was not restarted: see 'systemctl --failed'" >&2
  # A worker may need its --grace and --flush-timeout to stop, which must not hold up the package manager.
  systemctl try-restart --no-block 'bucket-relay-work@*' || echo "a service of work was not restarted: see 'systemctl --failed'" >&2
fi

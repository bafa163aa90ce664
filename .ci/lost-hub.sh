# The part of .ci/tutorial that runs "Back up and restore" of nodes.md as written. It follows the README's
# quick start, in which b is the hub.

# hub_command PATTERN prints the first command of nodes.md that matches.
hub_command() {
  grep -m1 -o "sudo bucket-relay $1.*" deploy/manual/tasks/nodes.md || fail "nodes.md has no command $1"
}

lost_hub() {
  local unit=bucket-relay-each@copy before
  local permissions='sudo stat -c "%n %U %G %a" /srv/{B,C,D} /etc/bucket-relay/{network.key,relay.yaml,each/copy/options}'
  on b "sudo install -d -o bucket-relay /srv/C /srv/D; sudo mkdir -p /backup /etc/bucket-relay/each/copy
    echo 'ARGS=\"/srv/C --out /srv/D -- cat\"' | sudo tee /etc/bucket-relay/each/copy/options; sudo systemctl enable $unit"
  before=$(on b "$permissions")
  on b "$(hub_command 'backup save')"
  # The successor's package has given the service's user another id.
  on b "sudo systemctl disable --now bucket-relay $unit; sudo mv /backup/hub.tar.gz .
    sudo rm -rf /etc/bucket-relay /var/lib/bucket-relay /srv/{B,C,D} /etc/systemd/system/bucket-relay*
    sudo usermod --uid 871 bucket-relay"
  on b "$(hub_command 'backup restore')"
  [[ $(on b "$permissions") == "$before" ]] || fail "the restore has changed owners or modes: $(on b "$permissions")"
  on a 'echo restored >/srv/A/.new; mv /srv/A/.new /srv/A/restored'
  retry on b 'grep restored /srv/B/restored; rm /srv/B/restored'
  on b "sudo systemctl is-active $unit; sudo systemctl is-enabled $unit; sudo systemctl disable --now $unit"
  on b 'sudo rm -r /srv/{C,D} /etc/bucket-relay/each/copy'
}

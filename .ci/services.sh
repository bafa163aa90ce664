# Tests `each --start` and `fetch --start` under systemd. .ci/packages calls starts_services in its booted system,
# which has a running node, the user tester, and the partner's OpenSSH on loopback.

starts_services() {
  local began=$SECONDS
  serves_a_command
  retries_a_repaired_command
  gives_a_command_a_home
  passes_arguments_and_paths
  adopts_a_handmade_instance
  starts_two_at_once
  serves_a_fetcher
  logs_in_with_a_password
  serves_a_bucket
  ! compgen -G '/run/systemd/system/bucket-relay-check*' || fail "a trial has left its unit"
  echo "packages: --start, a change, a retry and --stop of each and fetch in $((SECONDS - began))s"
}

prints() { # prints TEXT COMMAND…: the command succeeds, and its output has the text
  local out
  out=$("${@:2}" 2>&1) && [[ $out == *"$1"* ]] || fail "${*:2}: want '$1', got: $out"
}

rejects() { # rejects TEXT COMMAND…: the command fails, and its output has the text
  local out
  ! out=$("${@:2}" 2>&1) && [[ $out == *"$1"* ]] || fail "${*:2}: want the error '$1', got: $out"
}

arrives() { # arrives INBOX NAME
  install -m 0644 /dev/stdin "$1/.new" <<<"$2"
  mv "$1/.new" "$1/$2"
}

spools_show() { [[ $(bucket-relay spools) == *"$1"* ]]; }

log_shows() { [[ $("${as_tester[@]}" "$(bucket-relay spools | sed -n "s/^ *command's log *//p")") == *"$1"* ]]; }

listens() { [[ $(ss -Hltn "sport = $1") ]]; }

write_importer() { printf '%s\n' "$@" | install /dev/stdin /usr/local/bin/import-order; }

# serves_a_command follows each.md, and then makes mistakes that must leave the service alone.
serves_a_command() {
  local pid start=(bucket-relay each /srv/orders/in --start)
  write_importer '#!/bin/sh' 'echo "no database" >&2; exit 1'
  "${as_tester[@]}" "$(sed -n '/^## Running as a service/,/^## /s/^\$ //p' deploy/manual/tasks/each.md)"
  systemctl is-enabled bucket-relay-each@orders
  pid=$(systemctl show -p MainPID --value bucket-relay-each@orders)
  install -m 0700 /bin/true /usr/local/bin/only-root
  install /dev/stdin /usr/local/bin/no-interpreter <<<'#!/usr/bin/env missing-language'
  install -d /opt/closed
  rejects 'permission denied' "${start[@]}" -- only-root
  rejects missing-language "${start[@]}" -- no-interpreter
  rejects 'grant bucket-relay /opt/closed' "${start[@]}" --out /opt/closed -- cat
  rejects 'each would remove them' bucket-relay each /srv/relay/out --start -- cat
  rejects 'with sudo' "${as_tester[@]}" "${start[*]} -- cat"
  [[ -e /proc/$pid ]] && grep -q import-order /etc/bucket-relay/each/orders/options || fail "a failed check has changed the service"
}

retries_a_repaired_command() {
  local later=/srv/orders/in/.relay/each/later
  arrives /srv/orders/in order-1
  eventually "spools shows the last line" spools_show 'no database'
  eventually "the printed command shows the log" log_shows 'no database'
  systemctl stop bucket-relay-each@orders
  mv "$later"/* "$later/$((EPOCHSECONDS + 6000)).9.9" # as after nine attempts
  install -d -o bucket-relay /var/lib/orders
  write_importer '#!/bin/sh' 'cp "$1" /var/lib/orders/'
  prints 'changed the service bucket-relay-each@orders' bucket-relay each /srv/orders/in/ --start --allow /var/lib/orders --grace 5m -- import-order {}
  prints '5min 20s' systemctl show -p TimeoutStopUSec bucket-relay-each@orders
  eventually "the repaired command runs" test -s /var/lib/orders/order-1
  prints '"action": "removed"' bucket-relay each /srv/orders/in --stop --json
  [[ -z $(find /etc/systemd /etc/bucket-relay /var/lib/bucket-relay-each -name '*orders*') ]] || fail "--stop has left files"
  rejects 'no service matches' bucket-relay each /srv/orders/in --stop
}

# gives_a_command_a_home also follows the remedy for a directory that the sandbox keeps read-only.
gives_a_command_a_home() {
  local home=/var/lib/bucket-relay-each/scans start=(bucket-relay each /srv/scans --start)
  bucket-relay add --collect scans=/srv/scans
  install -d -o bucket-relay /opt/converted
  install -D -m 0644 /dev/stdin /etc/bucket-relay/each/scans/.aws/config <<<profile
  write_importer '#!/bin/sh -e' 'mkdir -p ~/.cache' \
    '{ cat ~/.aws/config; nice -n 19 nice; ionice -c 3 ionice; } >~/.cache/result' 'cp ~/.cache/result /opt/converted'
  "${start[@]}" -- import-order
  arrives /srv/scans a
  eventually "spools suggests --allow" spools_show '--allow DIRECTORY'
  "${start[@]}" --allow /opt/converted -- import-order
  eventually "the command writes its result" test -s /opt/converted/result
  prints $'profile\n19\nidle' cat /opt/converted/result
  prints "$home remains" bucket-relay each /srv/scans --stop
  [[ $(ls -A $home) == .cache ]] || fail "--stop has left $(ls -A $home)"
  rm -r /etc/bucket-relay/each/scans
}

# passes_arguments_and_paths starts a command that root has tried in a directory which the sandbox hides.
passes_arguments_and_paths() {
  local dir="/home/tester/it's 100%" odd=('' 'a  b' "it's" '"$HOME" ${X} `id` %i \n\' $'two\nlines' ';' 'é#') trial
  install -d "$dir"
  install -d -o bucket-relay "$dir"/{in,in/.relay,out,copies}
  printf '%s\n' '#!/bin/sh' 'cat >"$1/$RELAY_NAME"; cp "$1/$RELAY_NAME" "$2"; shift 2; printf "<%s>" "$@" "$ODD"' | install /dev/stdin "$dir/show"
  bucket-relay each "$dir/in" -- true &
  trial=$!
  eventually "root's trial runs" test -s "$dir/in/.relay/each/activity"
  rejects 'already running' bucket-relay each "$dir/in" --start -- true
  kill "$trial" && wait "$trial"
  chown tester "$dir/show"
  prints "systemctl restart bucket-relay-each@it-s-100"$'\n'"note: $dir/show belongs to tester" \
    env -C "$dir" bucket-relay each in --out out --env "ODD=${odd[*]}" --start -- ./show ./copies /var/tmp/shown-copy "${odd[@]}"
  arrives "$dir/in" a
  eventually "the output is published" test -s "$dir/out/a"
  [[ $(<"$dir/out/a") == "$(printf '<%s>' "${odd[@]}" "${odd[*]}")" ]] || fail "the command has received $(<"$dir/out/a")"
  [[ -s $dir/copies/a && -s /var/tmp/shown-copy ]] || fail "a path of the command line is not open"
  bucket-relay each "$dir/in" --stop
}

adopts_a_handmade_instance() {
  local dir=/etc/bucket-relay/each/by.hand unit=bucket-relay-each@by.hand
  install -d -o tester /srv/hand/{in,out}
  install -d $dir /etc/systemd/system/$unit.service.d
  printf '%s\n' 'WORD=kept' 'ARGS="--out /srv/hand/out \' '  /srv/hand/in -- cat"' >$dir/options
  printf '%s\n' '[Service]' User=tester Group=tester >/etc/systemd/system/$unit.service.d/override.conf
  systemctl daemon-reload
  systemctl start $unit
  arrives /srv/hand/in a
  eventually "the handmade instance works" test -s /srv/hand/out/a
  prints "changed the service $unit" bucket-relay each /srv/hand/in --out /srv/hand/out --start -- printenv WORD
  arrives /srv/hand/in b
  eventually "the changed instance has its variable" grep -q kept /srv/hand/out/b
  prints "$dir remains" bucket-relay each /srv/hand/in --stop
  [[ $(<$dir/options) == WORD=kept ]] || fail "--stop has deleted a handwritten setting"
}

starts_two_at_once() { # both inboxes suggest the same name
  install -d -o bucket-relay /srv/{east,west}{,/sales}
  bucket-relay each /srv/east/sales --start -- cat &
  bucket-relay each /srv/west/sales --start -- cat
  wait $!
  bucket-relay each /srv/east/sales --stop
  bucket-relay each /srv/west/sales --stop
}

serves_a_fetcher() {
  local fingerprint key=/home/tester/second_key fetch=(bucket-relay fetch sftp://acme@127.0.0.1/second --out /opt/fetched)
  fingerprint=$(ssh-keygen -l -f /run/host_key | cut -d ' ' -f 2)
  install -d -o bucket-relay /opt/fetched
  install -d /srv/partner/second
  arrives /srv/partner/second a.csv
  arrives /srv/partner/second b.txt
  ssh-keygen -q -t ed25519 -N '' -f $key
  local start=("${fetch[@]}" --identity "$key" --settle 0s --start)
  rejects "$fingerprint, which is unknown" "${start[@]}"
  rejects 'nothing was changed' script -qec "${start[*]}" /dev/null <<<n
  rejects 'differs from --host-key' "${start[@]}" --host-key SHA256:other
  rejects 'rejects the login' "${start[@]}" --host-key "$fingerprint"
  [[ ! -e /etc/bucket-relay/fetch/acme ]] || fail "a failed check has left files"
  cat $key.pub >>/run/authorized_keys
  "${start[@]}" --host-key "$fingerprint" --match '*.csv'
  eventually "a file is fetched" test -s /opt/fetched/a.csv
  [[ ! -e /opt/fetched/b.txt ]] || fail "the service ignores --match"
  prints 'changed the service' "${start[@]}" # the host key is known now
  eventually "the changed service fetches the other file" test -s /opt/fetched/b.txt
  "${fetch[@]}" --stop
  [[ ! -e /etc/bucket-relay/fetch/acme && -z $(find /opt/fetched -name status) ]] || fail "the fetcher is not removed and retired"
}

logs_in_with_a_password() {
  local password='p $w%"x' file='/home/tester/pass word' copy=/etc/bucket-relay/fetch/acme/start-password-file
  local fetch=(bucket-relay fetch sftp://acme@127.0.0.1/third --out /opt/fetched)
  install -d /srv/partner/third
  arrives /srv/partner/third c.csv
  chpasswd <<<"acme:$password"
  install -m 0600 /dev/stdin "$file" <<<"$password"
  "${fetch[@]}" --password-file "$file" --settle 0s --host-key "$(ssh-keygen -l -f /run/host_key | cut -d ' ' -f 2)" --start
  eventually "a file is fetched with the password" test -s /opt/fetched/c.csv
  rejects 'rejects the login' "${fetch[@]}" --password-file <(echo wrong) --start
  [[ $(grep -rlF "$password" /etc/bucket-relay /etc/systemd) == "$copy" ]] || fail "the password is not in $copy alone"
  rejects 'Permission denied' setpriv --reuid bucket-relay --regid bucket-relay --clear-groups cat $copy
  ln -s $copy /srv/orders/rules
  chown -h bucket-relay /srv/orders/rules
  rejects 'may hold secrets' bucket-relay each /srv/orders/in --start -- cat /srv/orders/rules
  "${fetch[@]}" --stop
  [[ ! -e $copy ]] || fail "--stop has left the password"
}

# serves_a_bucket uses a stand-in for S3, which lists an empty bucket for one access key.
serves_a_bucket() {
  local store fetch=(env HOME=/home/tester bucket-relay fetch s3://orders/in --endpoint http://127.0.0.1:9000 --out /opt/fetched)
  perl -MIO::Socket::INET -e '$/ = "\r\n\r\n"; $s = IO::Socket::INET->new(LocalAddr => "127.0.0.1:9000", Listen => 5);
    while ($c = $s->accept) {
      $status = <$c> =~ /Credential=partner/ ? 200 : 403;
      print $c "HTTP/1.0 $status X\r\n\r\n<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>";
      close $c;
    }' &
  store=$!
  eventually "the stand-in for S3 listens" listens 9000
  rejects 'cannot get S3 credentials' "${fetch[@]}" --start
  printf '%s\n' '[acme]' aws_access_key_id=partner aws_secret_access_key=secret | install -D -m 0600 /dev/stdin /home/tester/.aws/credentials
  AWS_PROFILE=acme "${fetch[@]}" --start
  "${fetch[@]}" --stop
  [[ ! -e /etc/bucket-relay/fetch/orders && -z $(find /opt/fetched -name status) ]] || fail "the bucket's fetcher is not removed and retired"
  kill "$store"
}

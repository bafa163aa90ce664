# The part of .ci/tutorial in which settings and alarms take one command on each host, and no editor. b is the hub. a is
# a shop, and then a second member.

# till NAME [BYTES] writes a file into the shop's outbox.
till() { on a "seq 99999 | head -c ${2:-2} | sudo -u bucket-relay tee /srv/relay/out/sales/.new >/dev/null; sudo mv /srv/relay/out/sales/{.new,$1}"; }

# start_webhook runs a server on b that appends each message to /run/webhook.
start_webhook() {
  local program='$server = IO::Socket::INET->new(LocalAddr => shift, Listen => 5, ReuseAddr => 1) or die; $| = 1;
    while ($c = $server->accept) {
      while (($_ = <$c>) =~ /\S/) { $length = $1 if /^Content-Length: (\d+)/ }
      read $c, $body, $length; print "$body\n"; print $c "HTTP/1.0 200 OK\r\n\r\nok"; close $c }'
  on b "echo '$program' >webhook.pl
    sudo systemd-run --unit webhook -p StandardOutput=append:/run/webhook perl -MIO::Socket::INET \$PWD/webhook.pl ${address[b]}:8099"
  retry on b 'ss -Hltn | grep :8099'
}

await_shop() { retry on b 'sudo bucket-relay sites | grep "^shop-1 .* current "'; }

ordered_delivery() {
  on a 'sudo bucket-relay add --send sales,ordered'
  on b 'sudo bucket-relay add --collect sales,numbered'
  till z-first 300000
  till a-second
  retry on b '[[ $(sudo ls /srv/hub/in/sales | xargs) == 0*.z-first\ 0*.a-second ]]'
}

price_list() {
  local price
  on b 'sudo bucket-relay add --send prices,ordered --site shop-1' # below the --dir of init
  await_shop
  on a 'sudo bucket-relay add --collect prices,replace'
  for price in 40 45; do
    on b "echo $price | sudo -u bucket-relay tee /srv/hub/out/prices/.new; sudo mv /srv/hub/out/prices/{.new,list}"
    retry on a "sudo grep $price /srv/relay/in/prices/list"
  done
}

# is_held_by_rate writes a new file each time, because an earlier file may have left before the shop applied the rate.
is_held_by_rate() { till "slow-$SECONDS" 500000 && on a 'sudo bucket-relay spools --json | grep held_by_rate'; }

rate_from_the_centre() {
  on b "sudo bucket-relay sites set 'shop-*' --send sales,rate=1KB/s"
  await_shop
  retry is_held_by_rate
  on b "sudo bucket-relay sites set 'shop-*' --send sales,no-rate"
  till last 500000
  retry on b 'sudo ls /srv/hub/in/sales | grep last'
}

alarms_on_two_members() {
  local cure
  on a "sudo systemctl stop bucket-relay; sudo sh -c 'rm -r /etc/bucket-relay/* /var/lib/bucket-relay/* /srv/relay'
    echo $(on b 'sudo bucket-relay invite a --member') | sudo bucket-relay join --advertise ${address[a]} --start"
  retry on a 'sudo bucket-relay members | grep "^b .*alive"'
  says a 'sudo bucket-relay notify test' 'notify[0] accepted'
  says a 'sudo bucket-relay close --notify 0 --expect stock' 'Make the same change on b'
  retry on a '[[ $(sudo bucket-relay health | grep -c "between a and b, so alarms would end with the loss of b") == 2 ]]'
  cure=$(retry on a 'sudo bucket-relay health | grep -m 1 -o "sudo bucket-relay add --expect [^\`]*"')
  on a "echo $1 | $cure --notify -"
  retry on a 'health=$(sudo bucket-relay health); [[ $health != *differs* && $health != *"alarms would end"* ]]'
}

options() {
  local began=$SECONDS url=http://${address[b]}:8099/hook
  on b "sudo bucket-relay init --advertise ${address[b]} --dir /srv/hub --collect sales --user bucket-relay --start"
  start_webhook
  says b "sudo bucket-relay add --notify $url" 'accepted a test message'
  on b "sudo bucket-relay add --expect 'sales,name=stock,match=stock*.csv,every=1s'"
  retry on b 'sudo bucket-relay health | grep "alarms would end with the loss of b, the only member"'
  on a "echo $(on b 'sudo bucket-relay invite shop-1 --send sales') | sudo bucket-relay join --user bucket-relay --start"
  ordered_delivery
  rate_from_the_centre
  price_list
  retry on b 'sudo grep -c "no file stock" /run/webhook'
  alarms_on_two_members "$url"
  on b 'sudo systemctl stop webhook'
  echo "tutorial: settings and alarms took one command each, in $((SECONDS - began))s"
}

# A client node. It uses a network over HTTP and runs neither raft nor gossip. It
# fetches the table of collectors from the members, registers its own collector with
# them, and repeats the registration as a heartbeat.
#
#   mkdir -p /srv/gateway/out /srv/json-consumer/in
#   bucket-relay start --config client.yaml
name: client
data_dir: /var/lib/bucket-relay/client
http: 127.0.0.1:10088

# List any members of the network. If a member does not respond, the node tries the
# next. If none responds, it keeps sending files using the last table that it received.
network:
  servers: [http://10.0.0.1:10088, http://10.0.0.2:10088, http://10.0.0.3:10088]
  heartbeat: 10s   # the collector becomes absent after three missed heartbeats; with a token, the default is 1m

# The collector listens on an address other than loopback, so that uploaders can reach
# it. That needs this setting or a token. If the members have a network key, as in
# network.yaml, remove this setting and use https:// and a token:
#   network: { servers: [https://10.0.0.1:10088], token_file: /etc/bucket-relay/token }
insecure: true

uploaders:
  - spool: /srv/gateway/out
    name: gateway
    nexthop: [ { match: '', cluster: cluster1 } ]

collectors:
  - { id: json_client, cluster: cluster1, address: 10.0.0.9, port: 10100, spool: /srv/json-consumer/in }

tests:
  - { name: a.json, cluster: cluster1 }

# The configuration of all nodes in the container demo. docker-compose.yml overrides
# name and advertise for each node with --name and --advertise.
name: n1
advertise: n1
data_dir: /data
http: :10088
raft: :10089
gossip: :10090
insecure: true                             # the container network is private

network: { join: [n1:10090, n2:10090, n3:10090], bootstrap_expect: 3 }

# Every node runs every outbox and inbox, so each file has several possible routes.
uploaders:
  - { name: gateway, spool: /srv/gateway/out, nexthop: [ { match: '', cluster: visualize } ] }
  - { name: visualize, spool: /srv/visualize/out, nexthop: [ { match: '', cluster: archive } ] }
# A sender retains each file until the service has removed it from the inbox.
collectors:
  - { cluster: visualize, address: 0.0.0.0, spool: /srv/visualize/in, acknowledge: processed }
  - { cluster: archive, address: 0.0.0.0, spool: /srv/archive/in, acknowledge: processed }

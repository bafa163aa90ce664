# One member of a three-node network. Every member holds the table of collectors,
# and the network keeps working if any one member fails. On the other two nodes,
# change name, advertise, and the ids and addresses of the collectors.
#
# Create the network key once, and copy the file to the other nodes. The user that
# runs the node must be able to read the file, and other users must not.
#
#   (umask 077; bucket-relay key new > /etc/bucket-relay/network.key)
#
# Then, on each node:
#
#   mkdir -p /srv/gateway/out /srv/json-consumer/in /srv/log-consumer/in
#   bucket-relay start --config network.yaml
#
# `bucket-relay members` lists the members, and `bucket-relay health` shows how
# many failures the network can tolerate.
name: n1
data_dir: /var/lib/bucket-relay   # the node's identity and state; erasing it creates a new node

# Listen addresses for the admin API, raft and gossip (TCP and UDP). An empty host
# means every interface.
http: :10088
raft: :10089
gossip: :10090
advertise: 10.0.0.1               # the IP address or DNS name that other nodes connect to
# The admin API accepts requests for IP addresses, localhost and advertise. List any
# other host names here, such as a load balancer's name or a Prometheus target.
#http_names: [relay.example.com]
# Your own certificate for browsers and curl. See manual/tasks/security.md.
#https: { cert: /etc/bucket-relay/fullchain.pem, key: /etc/bucket-relay/privkey.pem }

# This section is the same on all three nodes. A node skips its own address in join,
# and resolves host names again for every attempt. bootstrap_expect is ignored after
# the network has formed, and nodes that join later can omit it.
network:
  join: [10.0.0.1:10090, 10.0.0.2:10090, 10.0.0.3:10090]
  bootstrap_expect: 3
  key_file: /etc/bucket-relay/network.key

# To run without a network key, remove key_file and uncomment this line. Anyone who
# can reach the ports then has full access. See manual/tasks/security.md.
#insecure: true

uploaders:
  - spool: /srv/gateway/out
    name: gateway
    nexthop:
      - { match: '\.json$', cluster: cluster1 }
      - { match: '', cluster: cluster2 }

# In mode one, each file goes to one collector of the cluster. The default is mode
# all, in which every collector gets a copy. The node creates these clusters if they
# do not exist. To change an existing cluster, use `bucket-relay clusters set`.
clusters:
  cluster1: { mode: one }
  cluster2: { mode: one }

# Collectors register with the network when they are ready, and uploaders then find
# them. If you omit id or port, it is assigned automatically.
collectors:
  - { id: json_n1, cluster: cluster1, address: 10.0.0.1, port: 10100, spool: /srv/json-consumer/in }
  - { id: log_n1, cluster: cluster2, address: 10.0.0.1, port: 10101, spool: /srv/log-consumer/in }

tests:
  - { name: a.json, cluster: cluster1 }
  - { name: a.log, cluster: cluster2 }

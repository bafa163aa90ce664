# A node that only sends. It relays files from /srv/gateway/out to the two inboxes
# of a second node, which runs consumer.yaml. If that node is on another machine,
# put its address in static.yaml.
#
#   mkdir -p /srv/gateway/out /srv/gateway/sent
#   bucket-relay start --config gateway.yaml
name: gateway
data_dir: /var/lib/bucket-relay/gateway
http: 127.0.0.1:10088
network: { static: static.yaml }

uploaders:
  - spool: /srv/gateway/out
    name: gateway
    # nexthop can be one expression (expr-lang.org) instead of a list of rules. It can
    # use name, size (in bytes), ext (such as ".json") and outbox. It returns a cluster,
    # a list of clusters, or nil to leave the file in the outbox. A YAML block like this
    # one needs no extra quoting for quotation marks or ": ".
    nexthop: |
      ext == ".json" ? "cluster1" :
      ext == ".log" && size < 100_000_000 ? ["cluster1", "cluster2"] :
      nil
    after: { archive: /srv/gateway/sent }  # keep delivered files here

tests:
  - { name: a.json, cluster: cluster1 }
  - { name: a.log, size: 10KB, cluster: [cluster1, cluster2] }
  - { name: a.log, size: 1GB, cluster: null }

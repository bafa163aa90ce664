# A node that only receives. It has a collector for each cluster in static.yaml.
# gateway.yaml configures the sending node.
#
#   mkdir -p /srv/json-consumer/in /srv/log-consumer/in
#   bucket-relay start --config consumer.yaml
name: consumer
data_dir: /var/lib/bucket-relay/consumer
http: 127.0.0.1:10098  # a different port, in case the gateway runs on the same machine
network: { static: static.yaml }

# Each collector listens on its address in static.yaml. To receive files from other
# machines, add address: 0.0.0.0 to the collectors. Then either set network.key_file on
# both nodes, or allow unauthenticated access:
# insecure: true

collectors:
  - { id: json_consumer_1, cluster: cluster1, port: 10100, spool: /srv/json-consumer/in }
  - { id: log_consumer_1, cluster: cluster2, port: 10101, spool: /srv/log-consumer/in, file_mode: "0644" }

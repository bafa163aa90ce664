# A static file lists every cluster and its collectors. Each node needs a copy, and
# refers to it in network.static. `bucket-relay reload` or SIGHUP reads it again.
#
# In the short form, a cluster is a list of collectors, and each of them gets a copy
# of every file. Uploaders connect to the listed address and port.
clusters:
  cluster1: [ { id: json_consumer_1, address: 127.0.0.1, port: 10100 } ]
  cluster2: [ { id: log_consumer_1, address: 127.0.0.1, port: 10101 } ]

  # The long form sets how files are distributed among the collectors:
  #
  # cluster3:
  #   mode: one              # all (default): every collector; one: any one of them;
  #                          # key: the same collector for the same routing key
  #   key: '^([^_]*)_'       # only in mode key; the first group is the routing key
  #   failover_after: 5m     # in modes one and key, how long a file that may already
  #                          # have arrived is retried at the same collector; by default
  #                          # for ever, or 30s with acknowledge: processed
  #   collectors:
  #     - { id: worker_1, address: 10.0.0.7, port: 10100 }
  #     - { id: worker_2, address: 10.0.0.8, port: 10100, state: draining }  # gets no new files

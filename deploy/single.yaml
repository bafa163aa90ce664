# A single node that both sends and receives. Files that a service puts in
# /srv/gateway/out are delivered to /srv/json-consumer/in or /srv/log-consumer/in.
#
#   mkdir -p /srv/gateway/out /srv/json-consumer/in /srv/log-consumer/in
#   bucket-relay check --config single.yaml
#   bucket-relay start --config single.yaml
name: single
data_dir: /var/lib/bucket-relay

# The admin API, which commands such as `bucket-relay spools` use. It serves only the
# node's user and root. An address other than loopback needs a network key or
# `insecure: true`.
http: 127.0.0.1:10088

# The static file lists the collectors of each cluster. Relative paths are
# resolved from this file's directory.
network: { static: static.yaml }

uploaders:
  - spool: /srv/gateway/out      # the outbox
    name: gateway                # used in status, rules and tests; default: the path
    cron_time: "*/10 * * * * *"  # scan every ten seconds (UTC; the first field is the second)
    watch: true                  # also send files as soon as they appear
    max_conn: 30                 # maximum concurrent requests to each collector
    filter: '\.(json|log)$'      # other files stay in the outbox
    # final_names: '\.part$'     # send these although their names look temporary
    nexthop:                     # the first rule that matches the file name applies
      - { match: '\.json$', cluster: cluster1 }
      - { match: '', cluster: cluster2 }
    after: delete                # what to do with a delivered file; or { archive: DIR }
    ready: auto                  # how to detect a complete file; or done-file, quiet, rename
    settle: 10s                  # how long a file written in place must be closed and unchanged
    window: 4096                 # maximum number of files tracked in memory
    max_age: 0s                  # time until an undelivered file becomes a dead letter; 0: never

collectors:
  # The address and port come from the static file's entry with the same id.
  - id: json_consumer_1
    cluster: cluster1
    spool: /srv/json-consumer/in # the inbox
    # on_conflict: replace       # overwrite a.json instead of publishing a~2.json; or suffix, reject
    file_mode: "0640"            # the consumer must be able to read the files
    # file_group: consumers
    # max_file_size: 2GiB        # default: limited only by free space
  - id: log_consumer_1
    cluster: cluster2
    spool: /srv/log-consumer/in

# Expected results of the routing rules. `bucket-relay check` runs these tests.
tests:
  - { name: a.json, cluster: cluster1 }
  - { name: a.log, cluster: cluster2 }
  - { name: a.txt, cluster: null }       # stays in the outbox

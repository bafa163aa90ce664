# One node with both roles: what a service drops in /srv/gateway/out appears in
# /srv/json-consumer/in or /srv/log-consumer/in.
#
#   mkdir -p /srv/gateway/out /srv/json-consumer/in /srv/log-consumer/in
#   bucket-relay check --config single.yaml
#   bucket-relay start --config single.yaml
name: single
data_dir: /var/lib/bucket-relay

# The admin API, for `bucket-relay spools` and the like. Off loopback it needs
# a network key, or `insecure: true`.
http: 127.0.0.1:10088

# Who collects for which cluster. Relative paths start from this file.
network: { static: static.yaml }

uploaders:
  - spool: /srv/gateway/out      # the outbox
    name: gateway                # in status, rules and tests; default: the path
    cron_time: "*/10 * * * * *"  # scan every ten seconds in any case (UTC, second first)
    watch: true                  # and take files as they appear
    max_conn: 30                 # transfers at a time to one collector
    filter: '\.(json|log)$'      # leave everything else alone
    # final_names: '\.part$'      # take these, though uploads are called so until they are whole
    nexthop:                     # the first rule that matches the name wins
      - { match: '\.json$', cluster: cluster1 }
      - { match: '', cluster: cluster2 }
    after: delete                # or "archive: DIR", once every collector has the file
    ready: auto                  # or done-file, quiet, rename
    settle: 1s                   # how long a file written in place must be closed and unchanged
    window: 4096                 # files taken in hand at a time
    max_age: 0s                  # set aside what could not be delivered for so long; 0: never

collectors:
  # Address and port come from the static file, by the id.
  - id: json_consumer_1
    cluster: cluster1
    spool: /srv/json-consumer/in # the inbox
    on_conflict: suffix          # a.json is taken: a~2.json; or reject, replace (by a newer one)
    file_mode: "0640"            # the next service must be able to read it
    # file_group: consumers
    # max_file_size: 2GiB        # default: whatever there is room for
  - id: log_consumer_1
    cluster: cluster2
    spool: /srv/log-consumer/in

# What the rules should do. `bucket-relay check` says where they do not.
tests:
  - { name: a.json, cluster: cluster1 }
  - { name: a.log, cluster: cluster2 }
  - { name: a.txt, cluster: null }       # stays in the outbox

# The node n1 of pool.yaml. It sends the application's files to the workers, and receives the results.
advertise: n1
http: :10088
network: { key_file: /run/secrets/key }
uploaders:
  - { spool: /outbox, nexthop: [ { match: '', cluster: work } ] }
collectors:
  - { cluster: results, spool: /inbox }

# Three nodes and a pool of two workers. See "Three members in Compose" in manual/tasks/services.md.
#
#   app -> n1:/outbox -> n2:/inbox -> worker2 -> n2:/outbox -> n1:/inbox -> app
#                     -> n3:/inbox -> worker3 -> n3:/outbox ->
#
# `docker compose exec n1 /bucket-relay status` shows the state.
# `docker compose down --volumes` removes everything, including undelivered files.

x-node: &node
  image: bucket-relay
  restart: unless-stopped
  stop_grace_period: 20s
  secrets: [key]

x-service: &service
  build: { context: service, args: [BASE] }
  user: "65532:65532" # the nodes' user, because a service shares its files with a node
  restart: unless-stopped

x-worker: &worker
  <<: *service
  # Your command follows the two dashes. It reads a file from its standard input, and prints the result.
  command: [bucket-relay, each, /inbox, --out, /outbox, --grace, 20s, --, tr, a-z, A-Z]
  stop_grace_period: 30s

services:
  n1:
    <<: *node
    hostname: n1
    environment: { BUCKET_RELAY_ADVERTISE: n1 }
    ports: ["127.0.0.1:${ADMIN_PORT-10088}:10088"] # the admin API and the web page
    volumes: ["./app-node.yaml:/etc/bucket-relay/node.yaml:ro", "data1:/data", "in1:/inbox", "out1:/outbox"]
  n2:
    <<: *node
    hostname: n2
    environment: { BUCKET_RELAY_ADVERTISE: n2 }
    volumes: ["./worker-node.yaml:/etc/bucket-relay/node.yaml:ro", "data2:/data", "in2:/inbox", "out2:/outbox"]
  n3:
    <<: *node
    hostname: n3
    environment: { BUCKET_RELAY_ADVERTISE: n3 }
    volumes: ["./worker-node.yaml:/etc/bucket-relay/node.yaml:ro", "data3:/data", "in3:/inbox", "out3:/outbox"]

  # A node's image gives each new volume its owner, so the node starts first.
  app:
    <<: *service
    command: [sleep, infinity] # in place of your application
    stop_signal: SIGKILL       # only because sleep ignores SIGTERM in a container
    depends_on: [n1]
    volumes: ["in1:/inbox", "out1:/outbox"]
  worker2:
    <<: *worker
    depends_on: [n2]
    volumes: ["in2:/inbox", "out2:/outbox"]
  worker3:
    <<: *worker
    depends_on: [n3]
    volumes: ["in3:/inbox", "out3:/outbox"]

# The nodes' user must be able to read the network key, so only its directory is private.
secrets:
  key: { file: secrets/key }

volumes: { data1: {}, in1: {}, out1: {}, data2: {}, in2: {}, out2: {}, data3: {}, in3: {}, out3: {} }

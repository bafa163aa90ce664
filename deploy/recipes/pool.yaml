# One node and any number of workers. See "Workers in Compose" in manual/tasks/services.md.
#
#   app -> n1:/outbox -> worker, worker, … -> n1:/inbox -> app
#
# `docker compose exec n1 /bucket-relay status` shows the state.
# `docker compose down --volumes` removes everything, including unfinished jobs.

x-service: &service
  build: { context: service, args: [BASE] }
  user: "65532:65532" # the node's user, because the application shares its files with the node
  restart: unless-stopped
  depends_on:
    n1: { condition: service_healthy }

services:
  n1:
    image: bucket-relay
    hostname: n1
    restart: unless-stopped
    stop_grace_period: 20s
    healthcheck: { test: [CMD, /bucket-relay, health], interval: 5s }
    ports: ["127.0.0.1:${ADMIN_PORT-10088}:10088"] # the admin API and the web page
    secrets: [key]
    volumes: ["./pool-node.yaml:/etc/bucket-relay/node.yaml:ro", "data:/data", "in:/inbox", "out:/outbox"]

  app:
    <<: *service
    command: [sleep, infinity] # in place of your application
    stop_signal: SIGKILL       # only because sleep ignores SIGTERM in a container
    volumes: ["in:/inbox", "out:/outbox"]

  worker:
    <<: *service
    # Your command follows the two dashes. It reads a file from its standard input, and prints the result.
    command: [bucket-relay, work, /run/secrets/invitation, --stdout, --grace, 20s, --, tr, a-z, A-Z]
    stop_grace_period: 40s # longer than --grace, because the worker then sends its results
    secrets: [invitation]

# The containers' user must be able to read the secrets, so only their directory is private.
secrets:
  key: { file: secrets/key }
  invitation: { file: secrets/invitation }

volumes: { data: {}, in: {}, out: {} }

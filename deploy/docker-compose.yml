# The demo in containers: three nodes that form a network, four services, and a site that
# has no inbound route.
#
#   make demo-compose              build the image, start it, show the logs
#   DETACH=1 make demo-compose     start it and return when it is ready
#   docker stop n2                 stop a node, and watch http://127.0.0.1:10092/
#   make demo-down                 stop it and remove everything
#
# The nodes find each other by name, so their addresses may change on a restart. Each
# service shares a volume with each node, in place of a directory on one machine.
# Works with `docker compose` and with docker-compose 1.29.

x-common: &common
  image: bucket-relay:demo
  user: "65532:65532"
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  logging: { driver: json-file, options: { max-size: 10m, max-file: "2" } }

x-node: &node
  <<: *common
  stop_grace_period: 20s
  secrets: [network.key] # a tunnel needs a network key; the services need none while `insecure` is set
  environment: { BUCKET_RELAY_KEY_FILE: /run/secrets/network.key }
  healthcheck: { test: [CMD, /bucket-relay, status], interval: 2s, timeout: 3s, retries: 15 }

services:
  n1:
    <<: *node
    container_name: n1
    hostname: n1
    command: [start, --config, /etc/bucket-relay/node.yaml, --name, n1, --advertise, n1]
    ports: ["127.0.0.1:10088:10088"]
    volumes: ["n1-data:/data", "n1-spool:/srv"]
  n2:
    <<: *node
    container_name: n2
    hostname: n2
    command: [start, --config, /etc/bucket-relay/node.yaml, --name, n2, --advertise, n2]
    ports: ["127.0.0.1:10188:10088"]
    volumes: ["n2-data:/data", "n2-spool:/srv"]
  n3:
    <<: *node
    container_name: n3
    hostname: n3
    command: [start, --config, /etc/bucket-relay/node.yaml, --name, n3, --advertise, n3]
    ports: ["127.0.0.1:10288:10088"]
    volumes: ["n3-data:/data", "n3-spool:/srv"]

  sensor:
    <<: *common
    container_name: sensor
    hostname: sensor
    entrypoint: [/bucket-demo, sensor]
    command: [--gateway, "http://gateway:10091/report"]
  gateway:
    <<: *common
    container_name: gateway
    hostname: gateway
    entrypoint: [/bucket-demo, gateway]
    command:
      - --listen=:10091
      - --relay=http://n1:10088=/relay/n1/gateway
      - --relay=http://n2:10088=/relay/n2/gateway
      - --relay=http://n3:10088=/relay/n3/gateway
    volumes: ["n1-spool:/relay/n1", "n2-spool:/relay/n2", "n3-spool:/relay/n3"]
    healthcheck: { test: [CMD, /bucket-demo, alive, "http://127.0.0.1:10091/healthz"], interval: 2s, timeout: 3s, retries: 15 }
  visualize:
    <<: *common
    container_name: visualize
    hostname: visualize
    entrypoint: [/bucket-demo, visualize]
    command:
      - --listen=:10092
      - --relay=http://n1:10088=/relay/n1/visualize
      - --relay=http://n2:10088=/relay/n2/visualize
      - --relay=http://n3:10088=/relay/n3/visualize
    ports: ["127.0.0.1:10092:10092"]
    volumes: ["n1-spool:/relay/n1", "n2-spool:/relay/n2", "n3-spool:/relay/n3"]
    healthcheck: { test: [CMD, /bucket-demo, alive, "http://127.0.0.1:10092/readyz"], interval: 2s, timeout: 3s, retries: 30 }
  archive:
    <<: *common
    container_name: archive
    hostname: archive
    entrypoint: [/bucket-demo, archive]
    command:
      - --warehouse=/warehouse
      - --relay=http://n1:10088=/relay/n1/archive
      - --relay=http://n2:10088=/relay/n2/archive
      - --relay=http://n3:10088=/relay/n3/archive
    volumes: ["n1-spool:/relay/n1", "n2-spool:/relay/n2", "n3-spool:/relay/n3", "warehouse:/warehouse"]

  # The site shares its network only with the proxy, which lets it connect to n1 and n2.
  truck:
    <<: *node
    container_name: truck
    hostname: truck
    command: [start, --config, /etc/bucket-relay/site.yaml, --token-file, /run/secrets/truck.token]
    secrets: [truck.token]
    environment: {}
    networks: [truck]
    volumes: ["truck-data:/data", "truck-spool:/srv"]
  truck-gateway:
    <<: *common
    container_name: truck-gateway
    entrypoint: [/bucket-demo, gateway]
    command: ["--listen=:10091", "--relay=http://truck:10088=/srv/gateway"]
    networks: [truck]
    volumes: ["truck-spool:/srv"]
  truck-sensor:
    <<: *common
    container_name: truck-sensor
    hostname: truck
    entrypoint: [/bucket-demo, sensor]
    command: [--gateway, "http://truck-gateway:10091/report"]
    networks: [truck]
  proxy:
    <<: *common
    container_name: proxy
    entrypoint: [/bucket-demo, proxy]
    command: ["--listen=:3128", "--allow=n1:10088", "--allow=n2:10088"]
    networks: [default, truck]

networks:
  truck: { internal: true }

# demo-compose.sh creates these files.
secrets:
  network.key: { file: ../dist/demo/network.key }
  truck.token: { file: ../dist/demo/truck.token }

volumes:
  truck-data:
  truck-spool:
  n1-data:
  n1-spool:
  n2-data:
  n2-spool:
  n3-data:
  n3-spool:
  warehouse:

#!/usr/bin/env bash
# Runs the demo in containers. It builds the image from scratch and starts
# deploy/docker-compose.yml. Needs Go, and docker with `docker compose` or docker-compose.
#
#   deploy/demo-compose.sh             start, and show the logs until Ctrl-C
#   DETACH=1 deploy/demo-compose.sh    start, and return when the demo is ready
#   deploy/demo-compose.sh down        stop, and remove containers, volumes and image
#   deploy/demo-compose.sh destroy n2  remove a node with its volumes, and replace it
set -euo pipefail
cd "$(dirname "$0")/.."

if docker compose version &>/dev/null; then
  compose=(docker compose)
elif docker-compose version &>/dev/null; then
  compose=(docker-compose)
else
  echo "demo-compose: cannot run 'docker compose' or 'docker-compose'; install one of them" >&2
  exit 1
fi
compose+=(-p bucket-demo -f deploy/docker-compose.yml)
secrets=dist/demo

if [[ ${1:-} == down ]]; then
  "${compose[@]}" down --volumes --remove-orphans
  rm -rf "$secrets"
  docker image rm bucket-relay:demo &>/dev/null || true # may be in use or already removed
  exit
fi

# Containers with a health check, in the order in which they become healthy.
checked=(n1 n2 n3 gateway visualize truck)

# Fails if another program listens on a port that the compose file publishes. The demo itself may already run.
check_ports() {
  local own port busy=0
  own=$(docker ps --filter label=com.docker.compose.project=bucket-demo --format '{{.Ports}}')
  for port in $(sed -n 's/^ *ports: \["127\.0\.0\.1:\([0-9]*\):.*/\1/p' deploy/docker-compose.yml); do
    if [[ $own != *":$port->"* ]] && (: <>"/dev/tcp/127.0.0.1/$port") 2>/dev/null; then
      echo "demo-compose: port $port of 127.0.0.1 is in use; stop the program that listens there, such as a node or 'make demo'" >&2
      busy=1
    fi
  done
  return "$busy"
}

build_image() {
  local context=dist/image dir
  rm -rf "$context"
  mkdir -p "$context"/root/{data,warehouse,etc/bucket-relay,srv/truck/in}
  for dir in srv relay/n1 relay/n2 relay/n3; do
    mkdir -p "$context/root/$dir"/{gateway/out,visualize/in,visualize/out,archive/in}
  done
  # Build for the docker host, whose architecture may differ from this machine's.
  GOOS=linux GOARCH=$(docker version --format '{{.Server.Arch}}') \
    make --no-print-directory build BIN="$context/root/"
  cp deploy/compose-node.yaml "$context/root/etc/bucket-relay/node.yaml"
  cp deploy/compose-site.yml "$context/root/etc/bucket-relay/site.yaml"
  deploy/licenses.sh "$context/root/usr/share/doc/bucket-relay" "$context"/root/bucket-{relay,demo}
  deploy/zones.sh image "$context/root"
  cp deploy/Dockerfile "$context/"
  docker build --quiet --label bucket-relay.demo=true --tag bucket-relay:demo "$context"
  docker image prune --force --filter label=bucket-relay.demo >/dev/null # remove the previous image
}

# Writes the output of a command to a secret file. The containers' user must be able to read
# the file, so only its directory is private.
write_secret() {
  local file=$secrets/$1 text
  shift
  text=$("$@")
  mkdir -p "$secrets"
  chmod 700 "$secrets"
  echo "$text" >"$file"
  chmod 644 "$file"
}

health() { docker inspect --format '{{if .State.Health}}{{.State.Health.Status}}{{end}}' "$1" 2>/dev/null || true; }

await_up() { # waits up to two minutes for the given containers, and prints its progress
  local end=$((SECONDS + 120)) name last=
  for name in "$@"; do
    until [[ $(health "$name") == healthy ]]; do
      if ((SECONDS >= end)); then
        echo "demo-compose: $name is not healthy; last output of the containers:" >&2
        "${compose[@]}" logs --tail 20 >&2
        return 1
      fi
      [[ $last == "$name" ]] || echo "waiting for $name"
      last=$name
      sleep 0.5
    done
  done
}

# Containers without a health check must be running and must not have restarted.
unchecked=(sensor archive proxy truck-gateway truck-sensor)

await_running() {
  local name state
  for name in "${unchecked[@]}"; do
    state=$(docker inspect --format '{{.State.Status}}, restarted {{.RestartCount}} times' "$name")
    if [[ $state != "running, restarted 0 times" ]]; then
      echo "demo-compose: $name is $state; its last output:" >&2
      "${compose[@]}" logs --tail 20 "$name" >&2
      return 1
    fi
  done
}

# Replaces a node that holds unread files by a node with empty volumes. The services mount the
# node's volume too, so they are recreated. Only the archive runs until the node's outboxes are
# empty: a file that has not left its outbox is on one disk, and would be lost.
destroy() {
  local node=$1 services=(gateway visualize archive) end=$((SECONDS + 60)) name
  if [[ $node != n[123] ]]; then
    echo "demo-compose: cannot destroy '$node'; name n1, n2 or n3" >&2
    return 2
  fi
  for name in n1 n2 n3; do
    if [[ $(health "$name") != healthy ]]; then
      echo "demo-compose: $name is not healthy; start it first" >&2
      return 1
    fi
  done
  echo "stopping visualize, so that $node collects unread files"
  docker stop visualize >/dev/null
  sleep 6
  docker stop gateway >/dev/null # writes its last file; the sensor keeps new reports
  until sleep 1 && has_delivered "$node"; do
    if ((SECONDS >= end)); then
      echo "demo-compose: $node holds files that no other node has; 'docker exec $node /bucket-relay spools' shows why" >&2
      docker start gateway visualize >/dev/null
      return 1
    fi
  done
  docker stop archive >/dev/null
  docker rm --force "$node" "${services[@]}" >/dev/null
  docker volume rm "bucket-demo_$node-data" "bucket-demo_$node-spool" >/dev/null
  echo "destroyed $node and its volumes"
  "${compose[@]}" up --detach --no-recreate "$node" # first: it initializes the shared volume
  await_up "$node"
  "${compose[@]}" up --detach --no-recreate "${services[@]}"
  await_up gateway visualize
  echo "replaced $node; the other nodes send its unread files again, and the page shows no missing report"
}

has_delivered() {
  local spools
  spools=$(docker exec "$1" /bucket-relay spools --json) && ! grep -Eq '"(queued|in_flight)": *[1-9]' <<<"$spools"
}

if [[ ${1:-} == destroy ]]; then
  destroy "${2:-}"
  exit
fi

check_ports
build_image
[[ -s $secrets/network.key ]] || write_secret network.key docker run --rm bucket-relay:demo key new
[[ -e $secrets/truck.token ]] || write_secret truck.token true # compose expects every secret file
trap 'echo; "${compose[@]}" down --remove-orphans' EXIT # a failed start leaves no containers; the volumes stay
"${compose[@]}" up --detach --remove-orphans n1 n2 n3 # nodes first: they initialize the shared volumes
await_up n1 n2 n3
write_secret truck.token docker exec n1 /bucket-relay token new --site truck --send visualize --collect truck
"${compose[@]}" up --detach --remove-orphans proxy truck
"${compose[@]}" up --detach --remove-orphans
await_up "${checked[@]}"
await_running
trap 'echo; "${compose[@]}" stop' EXIT
cat <<END

  Demo page   http://127.0.0.1:10092/
  Node n1     http://127.0.0.1:10088
  Node n2     http://127.0.0.1:10188
  Node n3     http://127.0.0.1:10288

  docker stop n2          stop a node; files take another route
  docker start n2         restart it; n2 delivers its remaining files
  deploy/demo-compose.sh destroy n2
                          remove a node with its volumes; the others refill its replacement
  docker stop proxy       cut off the site "truck"; its reports wait until you start it again
  docker exec n3 /bucket-relay send --to truck /etc/bucket-relay/node.yaml
                          send a file to the site, which has no inbound route
  make demo-down          stop the demo and remove everything

END
if [[ -n ${DETACH:-} ]]; then
  trap - EXIT
  exit
fi
"${compose[@]}" logs --follow --tail 0 || true # until Ctrl-C

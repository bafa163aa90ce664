#!/usr/bin/env bash
# Runs the demo in containers. It builds the image from scratch and starts
# deploy/docker-compose.yml. Needs Go, and docker with `docker compose` or docker-compose.
#
#   deploy/demo-compose.sh           start, and show the logs until Ctrl-C
#   DETACH=1 deploy/demo-compose.sh  start, and return when the demo is ready
#   deploy/demo-compose.sh down      stop, and remove containers, volumes and image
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

build_image
[[ -s $secrets/network.key ]] || write_secret network.key docker run --rm bucket-relay:demo key new
[[ -e $secrets/truck.token ]] || write_secret truck.token true # compose expects every secret file
trap 'echo; "${compose[@]}" stop' EXIT # also stops the containers if startup fails
"${compose[@]}" up --detach --remove-orphans n1 n2 n3 # nodes first: they initialize the shared volumes
await_up n1 n2 n3
write_secret truck.token docker exec n1 /bucket-relay token new --site truck --send visualize --collect truck
"${compose[@]}" up --detach --remove-orphans proxy truck
"${compose[@]}" up --detach --remove-orphans
await_up "${checked[@]}"
await_running
cat <<END

  Demo page   http://127.0.0.1:10092/
  Node n1     http://127.0.0.1:10088

  docker stop n2          stop a node; files take another route
  docker start n2         restart it; n2 delivers its remaining files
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

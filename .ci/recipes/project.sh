# The part that the tests of the two Compose recipes share.

section=$(sed -n '/^## Workers in Compose$/,/^##/p' deploy/manual/tasks/services.md)

# Debian 12 has only the separate program docker-compose, whose exec needs -T without a terminal.
docker() {
  case "$1 $2" in
    'compose exec')
      shift 2
      [[ $1 == -T ]] || set -- -T "$@"
      docker-compose exec "$@" </dev/null
      ;;
    compose*) docker-compose "${@:2}" ;;
    *) command docker "$@" ;;
  esac
}

clean_up() {
  docker ps --all --quiet --filter "label=$COMPOSE_PROJECT_NAME" | xargs -r docker rm --force --volumes >/dev/null
  docker compose down --volumes --rmi local --timeout 0 || true
  [[ ! -e $work/volumes ]] || xargs -r docker volume rm --force <"$work/volumes" >/dev/null || true
  docker image rm "$BASE" >/dev/null || true
  rm -rf "$work"
}

fail() {
  docker compose logs --tail 15 >&2
  echo "recipes: $*" >&2
  exit 1
}

# await TEXT COMMAND… repeats a command until its output has the text.
await() {
  local end=$((SECONDS + 90)) output
  while true; do
    output=$("${@:2}" 2>&1) || true
    [[ $output != *"$1"* ]] || return 0
    ((SECONDS < end)) || fail "${*:2} did not say \"$1\": $output"
    sleep 0.2
  done
}

# enter_project changes to a temporary copy of the recipes, and imports the services' base image.
enter_project() {
  local repository=$PWD
  work=$(mktemp -d)
  cp -r deploy/recipes/{*.yaml,service} "$work"
  cd "$work"
  export COMPOSE_PROJECT_NAME=relay-recipes-$$ BASE=relay-recipes-base-$$
  export ADMIN_PORT='' # any free port
  trap clean_up EXIT
  "$repository/.ci/recipes/base-image" "$BASE"
}

# follow_recipe TEXT runs the text's commands. It repeats only the last command, until it prints the text's output.
follow_recipe() {
  local commands line
  mapfile -t commands < <(sed -n 's/^\$ //p' <<<"$1")
  for line in "${commands[@]::${#commands[@]}-1}"; do
    eval "$line" || fail "this command failed: $line"
  done
  await "$(grep -B 1 -x '```' <<<"$1" | sed 1q)" eval "${commands[-1]}"
}

# The part of .ci/tutorial that runs pipeline.md, admin-api.md and the README's three nodes as written, on the
# hosts n1 to n4. Any member may be elected.

# pattern_of OUTPUT prints a regular expression for an output that a page shows. The real output may differ in its
# spacing, ids, leader and numbers of several digits, and may continue. … stands for any text, or alone for any lines.
pattern_of() {
  LC_ALL=C sed -E '
    s/[][\.*^$(){}?+|]/\\&/g
    s/^ +//; s/ +/ +/g
    s/[0-9a-f]{8}[0-9a-f-]*/<id>/g; s/[0-9]{2,}/[0-9]+/g; s/<id>/[0-9a-f-]+/g
    /^…$/{ s/.*/(.*<end>)?/; b }
    s/…/[^<end>]*/g; s/.*/ *& *<end>/' <<<"$1" | tr -d '\n' | sed 's/<end>/\n/g'
}

# shows HOST COMMANDS OUTPUT fails unless the commands print the output. Their exit code is ignored, because health
# exits with 1 while a member is down.
shows() {
  local output pattern
  pattern=^$(pattern_of "$3" && echo '.*') # the suffix keeps the last line end
  output=$(on "$1" "exec 2>&1; $2" | tr -d '\r') || true
  [[ $output$'\n' =~ $pattern ]] || fail "$1 printed:"$'\n'"$output"$'\n'"The page shows:"$'\n'"$3"
}

# succeeds HOST COMMANDS prints the output only if a command fails.
succeeds() {
  local output
  output=$(on "$1" "$2" 2>&1) || fail "$1 printed:"$'\n'"$output"
}

# powers_off HOST COMMANDS fails unless the commands end every process of the host. In a PID namespace, a power-off
# ends only that namespace.
powers_off() {
  on "$1" "$2" &>/dev/null & # ssh may never learn that the connection is gone
  retry grep -qx 'populated 0' "$cgroup/$1/cgroup.events"
}

# follow_block BLOCK OUTPUT runs a block on the hosts that its first line names, side by side. It repeats the block
# only if that line says so.
follow_block() {
  local heading=${1%%$'\n'*} targets name run=(succeeds)
  local -A pid
  [[ $heading =~ ^'# On '([^\;]+)(.*)$ ]] || fail "this block names no host: $1"
  targets=${BASH_REMATCH[1]}
  [[ -z $2 ]] || run=(shows)
  case ${BASH_REMATCH[2]} in
    '') ;;
    '; repeat until the output is as shown') run=(retry shows) ;;
    '; the connection breaks') run=(powers_off) ;;
    *) fail "this block has an unknown instruction: $1" ;;
  esac
  [[ $targets =~ ^n[1-4]((, | and )n[1-4])*$ ]] || fail "this block names an unknown host: $1"
  echo "tutorial: ${SECONDS}s, on $targets: $(sed -n 2p <<<"$1")"
  for name in $(grep -o 'n[1-4]' <<<"$targets"); do
    "${run[@]}" "$name" "$1" "$2" &
    pid[$name]=$!
  done
  for name in "${!pid[@]}"; do
    wait "${pid[$name]}" || fail "these commands failed on $name: $1"
  done
}

# follow_page PAGE runs each sh block, and compares its output with the text block that follows it.
follow_page() {
  local line inside='' blocks=() outputs=() i
  while IFS= read -r line; do
    case $inside:$line in
      ':```sh') inside=sh blocks+=('') outputs+=('') ;;
      ':```text') inside=text ;;
      *':```') inside='' ;;
      sh:*) blocks[-1]+=$line$'\n' ;;
      text:*) outputs[-1]+=$line$'\n' ;;
    esac
  done <"$1"
  ((${#blocks[@]} > 0)) || fail "$1 has no commands"
  for i in "${!blocks[@]}"; do
    follow_block "${blocks[i]}" "${outputs[i]%$'\n'}"
  done
}

# all_archived fails unless both archives have each order of the shop once, in the directory of its day.
all_archived() {
  local name
  succeeds n1 'scp produced.txt n2:'
  for name in n1 n2; do
    retry succeeds "$name" 'diff <(sort produced.txt) <(find archive -type f -not -path "*/.*" -printf "%f\n" | sort)'
    on "$name" 'for file in archive/*/*; do
      read -r day _ number _ <"$file"
      [[ $file == "archive/$day/order-$number.txt" ]]
    done' || fail "an order in the archive of $name has the wrong content"
  done
}

# stage_lacks_key lets the command of a stage look for the network key, also through the node's process.
stage_lacks_key() {
  says n1 'sudo bucket-relay work --from spy --start -- cat /etc/bucket-relay/network.key' 'a stage cannot use'
  succeeds n1 'pid=$(sudo systemctl show --value -p MainPID bucket-relay) key=etc/bucket-relay/network.key
    sudo bucket-relay work --from spy --to archive --start -- sh -c "cd /; cat $key proc/$pid/root/$key >\$0 2>&1 || true" {result}.txt
    echo job >spied.txt'
  retry succeeds n1 'sudo bucket-relay send --to spy spied.txt'
  retry succeeds n1 'test -s archive/spied.txt'
  succeeds n1 'cat archive/spied.txt; [[ $(grep -c ^cat: archive/spied.txt) == 2 ]]'
}

# stage_outlasts_its_member lets the stage of stage_lacks_key run a job while its node is stopped, and removes the stage.
stage_outlasts_its_member() {
  succeeds n1 'sudo systemctl stop bucket-relay'
  succeeds n2 'echo job >alone.txt'
  retry succeeds n2 'sudo bucket-relay send --wait=false --to spy alone.txt'
  retry succeeds n2 'test -e archive/alone.txt'
  succeeds n1 'sudo systemctl start bucket-relay'
  retry succeeds n1 'test -e archive/alone.txt && sudo bucket-relay health'
  succeeds n1 'sudo bucket-relay work --from spy --stop; rm archive/{spied,alone}.txt'
  succeeds n2 'rm archive/{spied,alone}.txt'
}

network_state() {
  on n1 '{ sudo bucket-relay clusters; sudo bucket-relay collectors; } | grep ^archive; ls . archive'
}

# three_nodes checks the README's section. Its last two commands query the API, and pipeline.md has run the others.
three_nodes() {
  local commands command
  mapfile -t commands < <(sed -n '/^## Build a pipeline/,/^{"healthy"/s/^[n0-9,]*\$ //p' README.md | sed 's/  *# .*//')
  for command in "${commands[@]:0:${#commands[@]}-2}"; do
    grep -qxF "$command" deploy/manual/tutorials/pipeline.md || fail "pipeline.md lacks the README's command: $command"
  done
  retry shows n1 "{ ${commands[-2]}"$'\n'"${commands[-1]}"$'\n'"} 2>/dev/null" "$(grep '^{"healthy"' README.md | sed 's/"n[1-3]"/"n…"/')"
}

# add_member turns the shop into the third member, as network.md describes.
add_member() {
  succeeds n4 'sudo bucket-relay leave'
  succeeds n1 'sudo bucket-relay invite n4 --member | ssh n4 sudo bucket-relay join --force --start'
}

# retire_worker makes a pool of inboxes, and retires n4 while it has unread files, as nodes.md describes.
retire_worker() {
  follow_block $'# On n2 and n4\nsudo bucket-relay add --collect work=/srv/work,worker --send archive=/srv/done
    sudo bucket-relay each /srv/work --results /srv/done --start -- cp {} {result}.txt
    sudo systemctl stop bucket-relay-each@work' ''
  succeeds n1 'sudo bucket-relay add --send work=~/late; for n in {10..29}; do echo "$n" >late/.draft; mv late/.draft late/late-$n.txt; done'
  retry succeeds n4 'ls /srv/work/late-*'
  succeeds n4 'sudo bucket-relay drain work@n4'
  succeeds n2 'sudo systemctl start bucket-relay-each@work'
  retry succeeds n1 'diff <(seq 10 29) <(cat archive/late-*)'
  succeeds n4 'sudo bucket-relay leave'
  retry succeeds n1 'sudo bucket-relay status --check'
}

pipeline() {
  local before adding
  follow_page deploy/manual/tutorials/pipeline.md
  add_member & # early, because a new member waits before it votes
  adding=$!
  all_archived
  succeeds n1 'sudo bucket-relay trace archive/*/order-1.txt'
  stage_lacks_key
  says n2 'bucket-relay init --dry-run' 'already has a node for the service'
  wait "$adding" || fail "n4 has not joined"
  stage_outlasts_its_member
  before=$(network_state)
  follow_page deploy/manual/tutorials/admin-api.md
  diff <(echo "$before") <(network_state) || fail "admin-api.md has not undone its changes"
  retry succeeds n1 'sudo bucket-relay status --check --all'
  three_nodes
  retire_worker
  echo "tutorial: the pipeline and the admin API worked on four hosts, in ${SECONDS}s"
}

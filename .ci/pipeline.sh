# The part of .ci/tutorial that runs pipeline.md, admin-api.md and the README's three nodes as written, on the
# hosts n1 to n4. Any member may be elected. To choose the leader that the reader stops, set LEADER=n1.

# pattern_of OUTPUT prints a regular expression for an output that a page shows. The real output may differ in its
# spacing, ids, leader and numbers of several digits, and may continue. … stands for any text, or alone for any lines.
pattern_of() {
  LC_ALL=C sed -E '
    s/[][\.*^$(){}?+|]/\\&/g
    s/^ +//; s/ +/ +/g
    s/[0-9a-f]{8}[0-9a-f-]*/<id>/g; s/[0-9]{2,}/[0-9]+/g; s/<id>/[0-9a-f-]+/g
    s/^leader \+n[1-4]/leader n[1-4]/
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

find_leader() {
  [[ -z ${LEADER:-} ]] || retry on n1 "sudo bucket-relay health | grep -q '^leader $LEADER,' || { sudo bucket-relay leader transfer --to $LEADER; false; }" >&2
  on n1 'sudo bucket-relay health' | sed -n 's/^leader \(n[1-3]\),.*/\1/p'
}

# follow_block BLOCK OUTPUT runs a block on the hosts that its first line names, side by side. It repeats the block
# only if that line says so.
follow_block() {
  local heading=${1%%$'\n'*} targets name run=(succeeds)
  local -A pid
  [[ $heading =~ ^'# On '([^\;]+)('; repeat until the output is as shown')?$ ]] || fail "this block names no host: $1"
  targets=${BASH_REMATCH[1]}
  [[ -z $2 ]] || run=(shows)
  [[ -z ${BASH_REMATCH[2]} ]] || run=(retry shows)
  case $targets in
    'the leader')
      stopped=$(find_leader)
      targets=$stopped
      ;;
    'the former leader') targets=$stopped ;;
    'another member') targets=$(printf '%s\n' "${hosts[@]}" | grep -vxm1 "$stopped") ;;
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
  local line inside='' blocks=() outputs=() i stopped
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

# archived_once fails unless the archive has exactly one result for each order, and no file is left on its way.
archived_once() {
  local name
  retry on n1 '! sudo systemctl is-active --quiet producer'
  succeeds n1 'sudo bucket-relay wait'
  succeeds n3 'files=$(ls /srv/work /srv/done); [[ $files != *.txt* ]]'
  for name in n2 n4; do
    retry succeeds "$name" 'files=$(ls /srv/work); [[ -z $files ]]; sudo bucket-relay wait'
  done
  on n1 'diff <(cat produced.txt; echo rush.txt) <(ls -v archive)' || fail "the archive does not have each order once"
  on n1 'cd archive; for n in $(ls order-* | tr -dc "0-9\n"); do [[ $(<order-$n.txt) == "order $n packed on n"[234] ]]; done' ||
    fail "an order in the archive has the wrong content"
}

network_state() {
  on n1 'sudo bucket-relay clusters; sudo bucket-relay collectors; ls . archive'
}

# three_nodes resets the hosts, and runs the README's section. It drops the output of token new and curl's progress.
three_nodes() {
  local commands
  mapfile -t commands < <(commands_of README.md 'Three nodes, no single point of failure' | cut -c3-)
  follow_block '# On n1, n2, n3 and n4
sudo systemctl stop bucket-relay "bucket-relay-each@*"
sudo bash -c "rm -rf /etc/bucket-relay/{relay.yaml,network.key} /var/lib/bucket-relay/* /etc/systemd/system/bucket-relay*"
sudo systemctl daemon-reload' ''
  succeeds n1 "${commands[0]}"$'\n''scp network.key n2:; scp network.key n3:'
  follow_block "# On n1, n2 and n3"$'\n'"${commands[1]}" ''
  retry shows n1 "{ ${commands[2]}"$'\n'"${commands[3]}"$'\n'"} 2>/dev/null" "$(grep '^{"healthy"' README.md | sed 's/"n[1-3]"/"n…"/')"
}

pipeline() {
  local before
  follow_page deploy/manual/tutorials/pipeline.md
  archived_once
  succeeds n1 'sudo bucket-relay trace archive/rush.txt'
  says n2 'bucket-relay init --dry-run' 'already has a node for the service'
  before=$(network_state)
  follow_page deploy/manual/tutorials/admin-api.md
  diff <(echo "$before") <(network_state) || fail "admin-api.md has not undone its changes"
  retry succeeds n1 'sudo bucket-relay status --check --all'
  echo "tutorial: the pipeline and the admin API worked on four hosts, in ${SECONDS}s"
  three_nodes
  echo "tutorial: the README's three nodes formed a network, after ${SECONDS}s"
}

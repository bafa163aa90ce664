# The part of .ci/tutorial that tests `work --start` and `--stop`. n1 is the member and the sender. n2 has only the
# package, and boots again whenever its systemd ends. `.ci/packages workers` runs this scenario.

films_unit=bucket-relay-work@films
films_home=/var/lib/bucket-relay-work/films
# Each test adds its flags, and then the command.
start_films='sudo bucket-relay work films.invite --allow /opt/gate --start'
convert='-- convert-film {} {result}.out'

workers() {
  local step
  prepare_pools
  for step in follows_the_manual rejects_mistakes hides_secrets finishes_a_job_at_a_reboot repeats_a_job_after_a_crash \
    outlives_a_killed_job waits_for_an_absent_member serves_several_pools renews_the_invitation keeps_unsent_results; do
    "$step"
    echo "tutorial: ${SECONDS}s, $step"
  done
  echo "tutorial: work --start survived a reboot and a crash in the middle of a job, in ${SECONDS}s"
}

invite_worker() { # invite_worker FILE ARGUMENTS: saves an invitation of n1 on n2
  on n2 "umask 077; echo $(on n1 "sudo bucket-relay invite $2 2>/dev/null") >$1"
}

# The command convert-film records each start. It waits while /opt/gate has a file with its job's name.
prepare_pools() {
  local script='#!/bin/sh
    echo "$RELAY_NAME" >>/opt/gate/starts
    while [ -e "/opt/gate/$RELAY_NAME" ]; do sleep 0.1; done
    [ "$RELAY_NAME" != huge ] || kill -KILL $$
    echo "$(cat "$1") by $(id -un)$SUFFIX" >"$2"'
  succeeds n1 'sudo dpkg -i bucket-relay_*.deb; mkdir films scans done
    sudo bucket-relay init --send films=films --send scans=scans --collect done=done --yes --start'
  succeeds n2 "sudo dpkg -i bucket-relay_*.deb; sudo install -d -o bucket-relay /opt/gate
    printf '%s\n' ${script@Q} | sudo install /dev/stdin /usr/local/bin/convert-film"
  invite_worker films.invite 'farm --work films --send done'
  invite_worker scans.invite 'ocr --work scans --send done'
}

unit_value() { on n2 "sudo systemctl show --value -p $1 ${2:-$films_unit}"; } # unit_value PROPERTY [UNIT]

submit_job() { on n1 "echo $1 >new; mv new ${2:-films}/$1"; } # submit_job NAME [POOL]

has_result() { retry on n1 "grep -qx '$1 by bucket-relay${2:-}' done/$1.out"; } # has_result NAME [SUFFIX]

has_started() { on n2 "[[ \$(sudo grep -cx $1 /opt/gate/starts) == $2 ]]"; } # has_started NAME COUNT

hold_job() { # hold_job NAME: starts a job that runs until release_job
  on n2 "sudo touch /opt/gate/$1"
  submit_job "$1"
  retry has_started "$1" 1
}

release_job() { on n2 "sudo rm /opt/gate/$1"; }

leaves_nothing() { # leaves_nothing POOL
  says n2 "echo [\$(sudo find /etc/systemd /run/systemd/system /etc/bucket-relay /var/lib/bucket-relay-work -name '*$1*')]" '[]'
}

# follows_the_manual runs the commands of services.md with a stand-in for ffmpeg.
follows_the_manual() {
  local commands
  commands=$(sed -n '/^## A worker as a service/,/^## /s/^\$ //p' deploy/manual/tasks/services.md)
  on n2 'cp films.invite farm.invite; printf "#!/bin/sh\nexec convert-film \"\$2\" \"\$3\"\n" | sudo install /dev/stdin /usr/local/bin/ffmpeg'
  says n2 "$(grep -e --start <<<"$commands")" "started the service $films_unit"
  submit_job manual
  retry on n1 'grep -q manual done/manual.mp4'
  says n2 "$(grep -e --stop <<<"$commands")" "removed the service $films_unit"
  leaves_nothing films
  says n1 'sudo bucket-relay sites' 'there are no sites'
}

rejects_mistakes() {
  local pid
  invite_worker revoked.invite 'gone --work films --send done'
  succeeds n1 'sudo bucket-relay sites revoke gone'
  succeeds n2 'sudo install -m 0700 /bin/true /usr/local/bin/only-root; sudo mkdir /opt/closed'
  says n2 "$start_films -- only-root" 'permission denied'
  leaves_nothing films
  succeeds n2 "$start_films --http 127.0.0.1:9100 $convert"
  says n2 "$start_films --http :9100 $convert" "changed the service $films_unit" # the service itself has that port
  pid=$(unit_value MainPID)
  says n2 "${start_films#sudo } $convert" 'with sudo'
  says n2 "$start_films -- only-root" 'permission denied'
  says n2 "$start_films --dir /opt/closed $convert" 'cannot work in /opt/closed'
  says n2 "$start_films --http :22 $convert" 'address already in use'
  says n2 "$start_films --http :80 $convert" 'bind: permission denied'
  says n2 "${start_films/films/revoked} $convert" 'the network rejects the invitation'
  [[ $(unit_value MainPID) == "$pid" ]] || fail "a failed check has restarted the service"
  on n2 'sudo cmp films.invite /etc/bucket-relay/work/films/start-invitation; curl -fsS -o /dev/null http://127.0.0.1:9100/healthz'
  says n2 "echo [\$(sudo find $films_home -name '*-check-*')]" '[]'
}

hides_secrets() {
  local pid
  pid=$(unit_value MainPID)
  denied n2 'cat /etc/bucket-relay/work/films/start-invitation'
  denied n2 "ls $films_home"
  on n2 "! sudo grep -qaF -f films.invite /proc/$pid/{cmdline,environ}" || fail "the service's process shows the invitation"
  on n2 "grep -qx \$'CapBnd:\t0000000000000000' /proc/$pid/status" || fail "the service has a capability"
  says n2 "echo [\$(sudo ls -A /proc/$pid/root/{home,etc/bucket-relay})]" 'etc/bucket-relay: work /proc/'"$pid"'/root/home:]'
  says n2 "sudo touch /proc/$pid/root/opt/closed/file" 'Read-only file system'
}

boot_id() { on n2 'sudo systemctl show --value -p InvocationID login | grep .'; }

has_booted_since() { # has_booted_since ID
  local id
  id=$(boot_id) && [[ $id != "$1" ]]
}

reboot_host() { # reboot_host [FLAG…] returns when n2 has booted again
  local before
  before=$(boot_id)
  (on n2 "sudo systemctl reboot $*" &>/dev/null &) # ssh may never learn that the connection is gone
  retry has_booted_since "$before"
}

# finishes_a_job_at_a_reboot lets the job run for longer than the default grace. The service needs no file of the operator.
finishes_a_job_at_a_reboot() {
  succeeds n2 "cp films.invite copy.invite; ${start_films/films/copy} --grace 2m --flush-timeout 1m $convert; rm copy.invite"
  [[ $(unit_value TimeoutStopUSec) == '3min 20s' ]] || fail "systemd does not wait for --grace and --flush-timeout"
  hold_job long
  # The shutdown ends SSH, so a unit opens the gate. It stops side by side with the worker.
  on n2 "sudo systemd-run --quiet --remain-after-exit -p 'ExecStop=sh -c \"sleep 8; rm /opt/gate/long\"' true"
  reboot_host
  on n1 'grep -q long done/long.out' || fail "the result did not arrive before the reboot"
  submit_job after-reboot
  has_result after-reboot
  has_started long 1 || fail "the job ran again after the reboot"
}

# repeats_a_job_after_a_crash kills every process of n2 at once.
repeats_a_job_after_a_crash() {
  local dir
  hold_job cut
  dir=$(on n2 "sudo find $films_home -maxdepth 1 -name 'bucket-relay-work-*'")
  reboot_host --force --force
  retry has_started cut 2
  release_job cut
  has_result cut
  says n2 "echo [\$(sudo find $films_home -maxdepth 1 -name 'bucket-relay-work-*')]" "[$dir]"
  succeeds n1 'sudo bucket-relay wait --timeout 1m'
  says n1 'echo done/{long,cut}*' 'done/long.out done/cut.out'
}

# The hosts have no memory controller, so the job kills itself as the kernel would. sharetest exhausts the memory.
outlives_a_killed_job() {
  local pid
  succeeds n2 "$start_films --tries 1 --env 'SUFFIX= again' $convert"
  pid=$(unit_value MainPID)
  submit_job huge
  retry on n1 'sudo bucket-relay dead ls | grep -q huge'
  submit_job small
  has_result small ' again'
  has_started huge 1 || fail "the service ignores --tries"
  [[ $(unit_value MainPID) == "$pid" && $(unit_value OOMPolicy) == continue ]] || fail "a killed job can stop the service"
}

waits_for_an_absent_member() {
  local pid
  succeeds n2 'sudo bucket-relay work films.invite --stop'
  on n1 'sudo systemctl stop bucket-relay'
  says n2 "$start_films $convert" 'note: no member responds'
  pid=$(unit_value MainPID)
  on n1 'sudo systemctl start bucket-relay'
  submit_job late
  has_result late
  [[ $(unit_value MainPID) == "$pid" ]] || fail "the service has ended while it waited"
}

serves_several_pools() {
  local unit=bucket-relay-work@scans pid
  succeeds n2 'cd /opt
    sudo bucket-relay work - --dir disk --stdout --start -- tr a-z A-Z <~/scans.invite'
  submit_job page scans
  submit_job both
  retry on n1 'grep -qx PAGE done/page'
  has_result both
  pid=$(unit_value MainPID $unit)
  says n2 "echo [\$(sudo ls /proc/$pid/root/{etc/bucket-relay/work,var/lib/bucket-relay-work} | grep -v :)]" '[scans scans]'
  says n2 'sudo ls /opt/disk' bucket-relay-work-
  succeeds n2 "sudo systemctl stop $unit; sudo rm -r /opt/disk; sudo systemctl start $unit" # as a boot empties /dev/shm
  submit_job rebooted scans
  retry on n1 'grep -qx REBOOTED done/rebooted'
  says n2 'sudo bucket-relay work scans.invite --dir /opt/disk --idle-exit 1s --stdout --start -- cat' 'stays stopped'
  retry on n2 "[[ \$(sudo systemctl show --value -p SubState $unit) == dead ]]"
  succeeds n2 "$(on n2 'sudo bucket-relay work --stop 2>&1 || true' | sed -n "s/.*$unit remains; to remove it, run: //p" | grep .)"
  leaves_nothing scans
  says n2 'echo [$(sudo ls -A /opt/disk)]' '[]'
  says n2 'sudo bucket-relay work scans.invite --stop' 'no service matches'
  [[ $(unit_value ActiveState) == active ]] || fail "--stop has stopped the service of another pool"
}

renews_the_invitation() {
  invite_worker films.invite 'next --work films --send done'
  says n2 "$start_films $convert" "changed the service $films_unit"
  succeeds n1 'sudo bucket-relay sites revoke farm'
  submit_job renewed
  has_result renewed
}

# keeps_unsent_results also follows the remedy that --start and --stop print.
keeps_unsent_results() {
  succeeds n2 "$start_films --flush-timeout 1s $convert"
  hold_job unsent
  on n1 'sudo systemctl stop bucket-relay'
  release_job unsent
  says n2 "$start_films --dir /opt/disk $convert" 'may have the only copy'
  [[ $(on n2 "$start_films --flush-timeout 1s $convert") != *remains* ]] || fail "the idle worker has kept its directory"
  says n2 'sudo bucket-relay work films.invite --stop' 'may have the only copy'
  on n1 'sudo systemctl start bucket-relay'
  succeeds n2 "$start_films $convert"
  has_result unsent
  has_started unsent 1 || fail "the service has not resumed its directory"
  succeeds n2 'sudo bucket-relay work films.invite --stop'
  leaves_nothing films
}

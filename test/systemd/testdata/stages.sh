#!/bin/bash
# Runs the function $1 inside the guest.
set -eEu -o pipefail
trap 'echo "line $LINENO failed: $BASH_COMMAND"; journalctl -q -n 40 -o cat -u "weir-*"' ERR
cd /srv/test
address=10.0.2.15
units=(weir-coordinator weir-agent weir-gateway)

# manual PAGE HEADING prints the commands of a section, with this machine's address.
manual() {
  sed -n "/^## $2/,/^## /p" "/srv/manual/$1.md" | sed -n '/^```sh/,/^```$/p' | grep -v '^```' | sed "s/10\.0\.0\.1/$address/"
}

# await COMMAND... repeats a command until it succeeds.
await() {
  local deadline=$((SECONDS + 180))
  until "$@"; do
    ((SECONDS < deadline))
    sleep 2
  done
}

prints() { "${@:2}" | grep -E "$1"; }
fails() { ! "$@"; }
predict() { curl -sS --fail-with-body --max-time 120 localhost:8000/v2/models/line/predict -d '{"area": 3}' | jq -ce .results; }
serving_process() { pgrep -f '^/usr/bin/weir serve'; }
all_processes() { pgrep -f '^/usr/bin/weir (coordinator|agent|serve|gateway)'; }
table() { seq "$1" | awk 'BEGIN {print "area,price"} {print $1 "," 3 * $1 + 0.5}'; }
kept_files() { find /mnt/weir /var/lib/weir /etc/weir/coordinator -type f -exec cksum {} + | sort; }

install_deb() {
  manual systemd 'Install the package' | env -C /srv bash -e
  rm /srv/weir_*.deb
}

install_rpm() {
  rpm -U --nodeps /srv/packages/weir_*.rpm # Debian's /bin/sh is not in the database of rpm.
  fails all_processes
}

start_services() {
  mkdir /mnt/weir
  manual systemd 'Start the first coordinator' | bash -e
  await test -s /var/lib/weir/first-steps
  grep '^ *weir login' /var/lib/weir/first-steps | bash -e
  token=$(sed -n 's/.*weir agent --join \(.*\)@.*/\1/p' /var/lib/weir/first-steps)
  manual systemd 'Start a node' | sed "s/TOKEN/$token/; /^WEIR_JOIN/a WEIR_AGENT_CPUS=8" | bash -e
}

deploy() {
  await prints 'node1 +ready' weir node ls
  table 64 > line.csv
  weir submit model.yaml -p data=line.csv --watch
  await predict > prediction
}

request_until_upgraded() {
  until [ -e upgraded ]; do
    predict
    sleep 1
  done
}

nothing_runs_the_old_binary() { [ -z "$(find /proc/[0-9]*/exe -lname '/usr/bin/weir*deleted*' 2> /dev/null)" ]; }

upgrade() {
  request_until_upgraded > responses &
  client=$!
  before=$(all_processes)
  install_deb
  [ "$(all_processes)" = "$before" ]
  for unit in weir-coordinator weir-agent; do
    systemctl show -P After $unit | grep -o remote-fs.target
  done
  manual systemd 'Upgrade the package' | bash -e
  await nothing_runs_the_old_binary
  touch upgraded
  wait $client
  predict >> responses
  sort -u responses | diff - prediction
  echo "$(wc -l < responses) requests succeeded"
}

step_has_started_twice() { [ "$(weir run logs | grep -c 'waiting$')" = 2 ]; }

restart_units_during_a_step() {
  weir submit checkpoint.yaml
  await prints 'waiting$' weir run logs
  step=$(pgrep -f '^python3 -uc')
  server=$(serving_process)
  systemctl restart weir-gateway
  systemctl restart weir-coordinator
  await prints 'node1 +ready' weir node ls
  kill -0 "$step"
  systemctl restart weir-agent
  predict | diff - prediction
  await step_has_started_twice
  prints 'saved with status 0 after 1 SIGTERM' weir run logs
  [ "$(serving_process)" = "$server" ]
}

write_before_power_cut() {
  table 100 > late.csv
  sync # for the test's own files
  weir data add late late.csv
}

read_after_power_cut() {
  await predict
  predict | diff - prediction
  weir submit upload.yaml -p data=late@1 --watch
  prints 'line .*succeeded' weir run ls
  await pgrep -f '^python3 -uc' # The interrupted step runs again.
}

check_that_nothing_runs() {
  fails pgrep -af '^(/usr/bin/)?weir|^python3'
  fails systemctl is-active "${units[@]}"
  [ -z "$(find /etc/systemd /sys/fs/cgroup -name 'weir-*' -o -name 'serving-*')" ]
}

purge() {
  serving_process
  dpkg --remove weir
  check_that_nothing_runs
  before=$(kept_files)
  manual systemd 'Remove the package' | bash -e
  [ "$(kept_files)" = "$before" ]
  grep -rl '^77,231.5$' /mnt/weir
  shopt -s nullglob
  [ "$(echo /etc/weir/* /var/lib/weir* /var/cache/weir*)" = "/etc/weir/coordinator /var/lib/weir" ]
}

read_limits() {
  weir submit limits.yaml --watch
  fails weir submit memory.yaml --watch
  prints 'out of memory' weir run show
}

use_tokens_and_teams() {
  manual sso 'Map groups and claims' | grep -v anna | bash -e # She would have to sign in first.
  manual monitoring 'Prometheus and Grafana' | grep '^weir' | bash -e
  printed=$(weir token create --user prometheus | sed -n 's/^ *weir login //p')
  # A connection between two different addresses counts as remote, so it needs a token.
  metrics=(--interface "$address" --connect-to ::127.0.0.1: "https://$address:7076/metrics")
  prints 'token is required' curl -sS --cacert weir.pem "${metrics[@]}"
  for token in "$(cat weir.token)" "$printed"; do
    request=(curl -sS --fail -o /dev/null --cacert weir.pem -H "Authorization: Bearer $token")
    "${request[@]}" "${metrics[@]}"
    "${request[@]}" "https://$address:7070/api/v1/runs"
    "${request[@]}" "https://$address:8000/v2/models/line/predict" -d '{"area": 3}'
  done
}

leak_threads() {
  systemctl set-property --runtime weir-agent TasksMax=200
  agent=$(systemctl show -P MainPID weir-agent)
  weir submit threads.yaml
  await prints 'refused after [0-9]+' weir run logs
  weir submit limits.yaml --watch
  [ "$(systemctl show -P MainPID weir-agent)" = "$agent" ]
}

follow_the_advice_on_cgroups() {
  cd
  weir doctor > plain || true # Other checks may fail.
  command=$(grep -o 'systemd-run .* weir \.\.\.' plain)
  ${command/.../doctor} > delegated || true
  grep 'each task gets its own cgroup' delegated
}

reinstall_and_erase_rpm() {
  before=$(all_processes)
  rpm --reinstall --nodeps /srv/packages/weir_*.rpm # It runs the scripts of an upgrade.
  [ "$(all_processes)" = "$before" ]
  rpm -e weir
  check_that_nothing_runs
  kept_files > /dev/null
}

"$1"

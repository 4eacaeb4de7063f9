#!/usr/bin/env bash
# Runs a node in the working directory, prints the id of its first process, and ends it when standard input closes. That also
# happens when the caller is killed, so no process and no cgroup stays behind.
#
# The node has user, network, mount, pid, cgroup, ipc and uts namespaces of its own. Its root is an unprivileged user of the
# machine, so the kernel keeps the kubelet from machine-wide settings.
set -euo pipefail
trap '' INT HUP PIPE
first_id=1000000
groups=()
holder=
node=

clean_up() {
  local pid group
  for pid in $holder $node; do kill -KILL "$pid" 2>/dev/null || true; done
  for group in "${groups[@]}"; do
    # A cgroup can be removed only after its last process has gone.
    await find "$group" -depth -type d -delete 2>/dev/null || true
  done
}
trap clean_up EXIT

await() {
  for _ in $(seq 300); do
    if "$@" >/dev/null; then return; fi
    sleep 0.1
  done
  echo "gave up waiting for: $*" >&2
  return 1
}

add_group() {
  mkdir "$1"
  groups+=("$1")
  chown -R $first_id:$first_id "$1"
}

# A child of the caller's cgroup in each hierarchy, so that the caller's limits still apply.
add_v1_groups() {
  local id list path group file
  while IFS=: read -r id list path; do
    [ "$id" != 0 ] || continue
    group=/sys/fs/cgroup/${list#name=}${path%/}/switchyard-node-$$
    add_group "$group"
    if [[ $list == name=* ]]; then echo "${list#name=} none,$list"; else echo "$list $list"; fi >>hierarchies
    if [[ $list == *cpuset* ]]; then
      for file in cpuset.cpus cpuset.mems; do cat "$group/../$file" >"$group/$file"; done
    fi
    # By default the whole node would get the processor time of one process beside it.
    [ ! -e "$group/cpu.shares" ] || echo 4096 >"$group/cpu.shares"
  done </proc/self/cgroup
}

# A child of the nearest cgroup that passes the kubelet's controllers on. The caller's own cannot, since it has processes.
add_v2_group() {
  local parent
  parent=/sys/fs/cgroup$(sed -n 's/^0:://p' /proc/self/cgroup)
  until [ "$(tr ' ' '\n' <"$parent/cgroup.subtree_control" | grep -cxE 'cpuset|cpu|memory|pids')" = 4 ]; do
    parent=$(dirname "$parent")
    [ "$parent" != /sys/fs ] || { echo "no cgroup passes cpuset, cpu, memory and pids on to its children" >&2; return 1; }
  done
  add_group "$parent/switchyard-node-$$"
}

mkdir log var
touch hierarchies
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then add_v2_group; else add_v1_groups; fi
chown -R $first_id:$first_id .

# Only a process outside of a user namespace may write its id maps, so a placeholder creates the namespace.
unshare --user sleep 60 </dev/null >/dev/null &
holder=$!
await test ! "/proc/$holder/ns/user" -ef /proc/self/ns/user
echo "0 $first_id 100000" >"/proc/$holder/uid_map"
echo "0 $first_id 100000" >"/proc/$holder/gid_map"
(
  trap - INT HUP PIPE
  for group in "${groups[@]}"; do echo $BASHPID >"$group/cgroup.procs"; done
  exec nsenter --target $holder --user env -i PATH=/run/node/bin:/usr/sbin:/usr/bin:/sbin:/bin \
    unshare --net --mount --pid --cgroup --ipc --uts --fork --kill-child --mount-proc bash init.sh
) </dev/null >log/init.log 2>&1 &
node=$!
await pgrep --parent $node
kill $holder
holder=
pgrep --parent $node
cat >/dev/null

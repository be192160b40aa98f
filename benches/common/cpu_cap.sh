# CPU caps for cluster.py: cap NAME PID PERCENT, and free NAME. Needs root.
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then cgroups=/sys/fs/cgroup; else cgroups=/sys/fs/cgroup/cpu; fi
# Caps a process at a percentage of one CPU. The period is short, so that throttling pauses are short.
cap() {
  local group=$cgroups/shardwright_scale_$1 quota=$((200 * $3))
  mkdir -p "$group"
  if [ -e "$cgroups/cgroup.controllers" ]; then
    echo +cpu >"$cgroups/cgroup.subtree_control" 2>/dev/null || true
    echo "$quota 20000" >"$group/cpu.max"
  else
    echo -1 >"$group/cpu.cfs_quota_us"
    echo 20000 >"$group/cpu.cfs_period_us"
    [ "$3" = 0 ] || echo $quota >"$group/cpu.cfs_quota_us"
  fi
  echo "$2" >"$group/cgroup.procs"
}
free() {
  local group=$cgroups/shardwright_scale_$1
  [ -d "$group" ] || return 0
  while read -r p; do echo "$p" >"$cgroups/cgroup.procs" || true; done <"$group/cgroup.procs"
  rmdir "$group" || true
}

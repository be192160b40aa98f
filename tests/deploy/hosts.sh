# shellcheck shell=bash disable=SC2154
# Test hosts: containers that boot systemd and sshd on a copy-on-write view of this machine's file system. They
# are on a bridge in the caller's network namespace, as 10.77.0.N. The caller sets $work, a private tmpfs.

cgroup_roots() {
  local root
  for root in /sys/fs/cgroup /sys/fs/cgroup/systemd /sys/fs/cgroup/unified; do
    [ ! -e $root/cgroup.procs ] || echo $root
  done
}

# isolate COMMAND...: runs a command in namespaces of its own, so that no process, mount or link outlives it.
isolate() {
  local status=0 root
  export HOSTS_CGROUP=shardwright-hosts-$$
  unshare --mount --net --pid --fork --kill-child --mount-proc "$@" || status=$?
  for root in $(cgroup_roots); do
    [ ! -d "$root/$HOSTS_CGROUP" ] || find "$root/$HOSTS_CGROUP" -depth -type d -delete
  done
  return $status
}

start_network() {
  mount -t tmpfs tmpfs /run
  ip link set lo up
  ip link add name br0 type bridge
  ip address add 10.77.0.254/24 dev br0
  ip link set br0 up
  ssh-keygen -q -t ed25519 -N '' -f "$work/key"
  mariadb-install-db --no-defaults --user=mysql --datadir="$work/mysql" --skip-test-db \
    --innodb-log-file-size=16M >/dev/null
}

# start_host N
start_host() {
  local dir=$work/host$1 root=$work/host$1/root
  mkdir -p "$dir"/{upper,work,root}
  mount -t overlay overlay -o "lowerdir=/,upperdir=$dir/upper,workdir=$dir/work" "$root"
  # None of this machine's services, data or package policy.
  rm -rf "$root"/etc/systemd/system/* "$root"/var/lib/{mysql,shardwright} "$root"/etc/shardwright \
    "$root"/usr/sbin/policy-rc.d "$root"/etc/fstab "$root"/etc/rc?.d/*
  cp -a "$work/mysql" "$root/var/lib/mysql"
  systemd-id128 new >"$root/etc/machine-id"
  install -m 644 "$work/key.pub" "$root/etc/ssh/authorized_keys"
  printf '%s\n' 'AuthorizedKeysFile /etc/ssh/authorized_keys' 'UsePAM no' \
    'Subsystem sftp internal-sftp' >"$root/etc/ssh/sshd_config"
  systemctl --quiet --root "$root" enable ssh.service 2>/dev/null
  systemctl --quiet --root "$root" mask timers.target getty.target systemd-logind.service

  ip netns add "host$1"
  ip link add name "veth$1" master br0 up type veth peer name eth0 netns "host$1"
  ip -n "host$1" address add "10.77.0.$1/24" dev eth0
  ip -n "host$1" link set eth0 up
  ip -n "host$1" link set lo up
  (
    for cgroup in $(cgroup_roots); do
      mkdir -p "$cgroup/$HOSTS_CGROUP/$1"
      echo 0 >"$cgroup/$HOSTS_CGROUP/$1/cgroup.procs"
    done
    exec systemd-nspawn --quiet --boot --directory "$root" --machine "host$1" --register=no --keep-unit \
      --network-namespace-path "/run/netns/host$1" --resolv-conf=off --timezone=off --link-journal=no \
      --console=read-only systemd.unit=multi-user.target
  ) >"$dir/console" 2>&1 </dev/null &
}

ssh_options() {
  echo "-F /dev/null -i $work/key -o BatchMode=yes -o StrictHostKeyChecking=no -o LogLevel=ERROR" \
    "-o UserKnownHostsFile=/dev/null -o KexAlgorithms=curve25519-sha256"
}

# on N COMMAND...
on() {
  # shellcheck disable=SC2046
  timeout 300 ssh -n $(ssh_options) "root@10.77.0.$1" "${@:2}"
}

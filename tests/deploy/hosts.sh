# shellcheck shell=bash disable=SC2154
# Test hosts: containers that boot systemd and sshd on a copy-on-write view of this machine's file system. They
# are on a bridge in the caller's network namespace, as 10.77.0.N. The caller sets $work, a private tmpfs,
# and $server, which is mariadb or mysql. All hosts share /mnt/shared.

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
}

# create_data_directory: what the package of $server would create.
create_data_directory() {
  if [ "$server" = mysql ]; then
    tests/servers/mysql.sh install "$mysql" "$work/mysql"
    chown -R mysql: "$work/mysql"
  else
    mariadb-install-db --no-defaults --user=mysql --datadir="$work/mysql" --skip-test-db \
      --innodb-log-file-size=16M >/dev/null
  fi
}

# replace_mariadb ROOT: Debian has no MySQL package, so this lays out the server in $mysql as one would.
replace_mariadb() {
  rm -rf "$1"/usr/sbin/mariadbd "$1"/lib/systemd/system/{mariadb,mysql}* "$1"/etc/mysql "$1"/etc/init.d/mariadb
  mkdir -p "$1"/{opt/mysql,etc/mysql/mysql.conf.d}
  mount --bind -o ro "$mysql/root" "$1/opt/mysql"
  ln -sf /opt/mysql/bin/mysqld "$1/usr/sbin/mysqld"
  ln -sf /opt/mysql/bin/mysql "$1/usr/bin/mysql"
  echo '!includedir /etc/mysql/mysql.conf.d/' >"$1/etc/mysql/my.cnf"
  printf '%s\n' '[mysqld]' basedir=/opt/mysql datadir=/var/lib/mysql bind-address=127.0.0.1 \
    secure-file-priv=NULL >"$1/etc/mysql/mysql.conf.d/mysqld.cnf"
  printf '%s\n' '[Service]' User=mysql Type=forking RuntimeDirectory=mysqld PIDFile=/run/mysqld/pid \
    'ExecStart=/usr/sbin/mysqld --daemonize --pid-file=/run/mysqld/pid' TimeoutSec=600 LimitNOFILE=10000 \
    '[Install]' WantedBy=multi-user.target >"$1/lib/systemd/system/mysql.service"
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
  [ "$server" != mysql ] || replace_mariadb "$root"
  mkdir -p "$work/shared" "$root/mnt/shared"
  mount --bind "$work/shared" "$root/mnt/shared"
  # It would run before every command that arrives over SSH.
  rm -f "$root/root/.bashrc"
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

#!/usr/bin/env bash
# Network namespaces for tests/it/distributed_txn/atomic/network.rs. They are unnamed, so they disappear with their processes.
#
#   network.sh check              succeeds if this machine supports the commands below; otherwise prints why
#   network.sh apart COMMAND...   runs a command in a new network namespace
#   network.sh wire PID PORT...   from that namespace, connects the namespace of PID (address FAR) by two links
#
# The link `shards` carries the traffic of the given ports, and the link `rest` all other traffic. Quickstart servers
# listen only on 127.0.0.1, so the far namespace routes that address instead of owning it.
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin
FAR=10.0.0.2

# Configures one end of both links. Arguments: the remote address, `sport` or `dport`, and the ports.
end() {
  local other=$1 which=$2 link port
  shift 2
  echo 0 >/proc/sys/net/ipv4/conf/all/rp_filter
  for link in shards rest; do
    echo 0 >"/proc/sys/net/ipv4/conf/$link/rp_filter"
    echo 1 >"/proc/sys/net/ipv4/conf/$link/route_localnet"
    # Disable ARP, because its failure would be reported to the sender.
    ip link set dev "$link" address 02:00:00:00:00:01 arp off up
  done
  ip route add "$other" dev rest
  ip route add "$other" dev shards table 7
  for port in "$@"; do ip rule add to "$other" ipproto tcp "$which" "$port" table 7; done
}

case $1 in
  apart)
    shift
    # Root needs no user namespace, and some systems allow none.
    how=(--net)
    unshare --net true 2>/dev/null || how+=(--user --map-root-user)
    exec unshare "${how[@]}" sh -c 'ip link set dev lo up && exec "$@"' sh "$@"
    ;;
  wire)
    pid=$2
    shift 2
    for link in shards rest; do ip link add name "$link" type veth peer name "$link" netns "$pid"; done
    ip address add 10.0.0.1/32 dev rest
    end "$FAR" sport "$@"
    nsenter --target "$pid" --net bash "$0" far "$@"
    ;;
  far)
    shift
    ip link set dev lo up
    ip address flush dev lo
    ip address add 127.0.0.2/32 dev lo
    for link in shards rest; do ip address add "$FAR/32" dev "$link"; done
    end 127.0.0.1 dport "$@"
    ip route add 10.0.0.1 dev rest
    ;;
  check) exec bash "$0" apart bash "$0" try ;;
  try)
    coproc unshare --net sh -c 'echo; exec cat'
    read -r <&"${COPROC[0]}"
    bash "$0" wire "$COPROC_PID" 3306
    tc qdisc replace dev shards root blackhole
    tc qdisc replace dev shards root tbf rate 64kbit burst 1600 limit 100000
    ;;
  *) exit 2 ;;
esac

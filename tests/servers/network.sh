#!/usr/bin/env bash
# Network namespaces for the partition tests. They are unnamed, so they disappear with their processes.
#
#   network.sh check              succeeds if this machine supports the commands below; otherwise prints why
#   network.sh apart COMMAND...   runs a command in new network and mount namespaces
#   network.sh wire PID PORT...   from that namespace, connects the namespace of PID (address FAR) by two links
#   network.sh router             makes that namespace a router between hosts, instead
#   network.sh site PID ADDRESS   connects the namespace of PID to the router, as the host 127.1.0.N
#   network.sh cut "A..." "B..."  drops all packets between two groups of hosts; the router still reaches both
#   network.sh heal               ends all cuts
#
# The link `shards` carries the traffic of the given ports, and the link `rest` all other traffic. Quickstart servers
# listen only on 127.0.0.1, so the far namespace routes that address instead of owning it.
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin
FAR=10.0.0.2
ROUTER=127.1.0.254

# Brings up one end of a link that carries loopback addresses.
plug() {
  for conf in all "$1"; do echo 0 >"/proc/sys/net/ipv4/conf/$conf/rp_filter"; done
  echo 1 >"/proc/sys/net/ipv4/conf/$1/route_localnet"
  # Disable ARP, because its failure would be reported to the sender.
  ip link set dev "$1" address 02:00:00:00:00:01 arp off up
}

# Configures one end of both links. Arguments: the remote address, `sport` or `dport`, and the ports.
end() {
  local other=$1 which=$2 link port
  shift 2
  for link in shards rest; do plug "$link"; done
  ip route add "$other" dev rest
  ip route add "$other" dev shards table 7
  for port in "$@"; do ip rule add to "$other" ipproto tcp "$which" "$port" table 7; done
}

case $1 in
  apart)
    shift
    # Root needs no user namespace, and some systems allow none.
    how=(--net --mount)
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
  router)
    # Loopback addresses need no TLS between the hosts.
    ip address flush dev lo
    for address in 127.0.0.1 $ROUTER; do ip address add "$address/32" dev lo; done
    echo 1 >/proc/sys/net/ipv4/ip_forward
    ;;
  site)
    link=host${3##*.}
    ip link add name "$link" type veth peer name "$link" netns "$2"
    plug "$link"
    ip route add "$3" dev "$link" src $ROUTER
    nsenter --target "$2" --net bash "$0" host "$link" "$3"
    ;;
  host)
    ip link set dev lo up
    ip address flush dev lo
    for address in 127.0.0.1 "$3"; do ip address add "$address/32" dev lo; done
    plug "$2"
    ip route add 127.1.0.0/24 dev "$2" src "$3"
    ;;
  cut)
    for a in $2; do for b in $3; do
      printf 'rule add pref 7 from %s to %s blackhole\n' "$a" "$b" "$b" "$a"
    done; done | ip -batch -
    ;;
  heal) while ip rule delete pref 7 2>/dev/null; do :; done ;;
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

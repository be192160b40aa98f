#!/usr/bin/env bash
# The soak part `helm`: installs and upgrades deploy/helm against a real Kubernetes control plane, and runs
# its pods from the unpacked image. Needs root for namespaces, micromamba, umoci and MariaDB.
# BINARIES names the directory with shardwright and shardctl (default: target/debug).
set -euo pipefail
cd "$(dirname "$0")/../../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
tools=$target/kubernetes
work=$target/test-logs/helm
sudo=
[ "$(id -u)" = 0 ] || sudo=sudo

[ -x "$tools/bin/helm" ] || micromamba create --yes --quiet --prefix "$tools" --channel conda-forge \
  kubernetes-helm kubernetes-server kubernetes-client etcd
$sudo rm -rf "$work"
mkdir -p "$work"
BINARIES=${BINARIES:-$target/debug} DIST=$work deploy/image/build.sh >/dev/null

# Private namespaces: fixed ports are free, and no process, mount or interface outlives the test.
$sudo env PATH="$tools/bin:$PATH:/usr/sbin" timeout --foreground --signal=KILL 1800 \
  unshare --net --mount --pid --mount-proc --kill-child python3 -B -u tests/deploy/helm/scenario.py "$work"
rm -f "$work/shardwright-image.tar"

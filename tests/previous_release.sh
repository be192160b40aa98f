#!/usr/bin/env bash
# Builds the release that the upgrade tests start from, once, and prints the directory of its binaries.
set -euo pipefail
cd "$(dirname "$0")/.."
commit=95c00da9d054301814ad00abd797b337850ebe6e
cache=$(realpath -m "${CARGO_TARGET_DIR:-target}")/previous-release
binaries=$cache/${commit:0:8}

build() {
  if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
    echo "error: the previous release, commit $commit, is not in this checkout." >&2
    echo "In a shallow clone, run: git fetch --unshallow" >&2
    exit 1
  fi
  local source=$binaries.source
  mkdir -p "$source"
  git archive "$commit" | tar -x -C "$source"
  (cd "$source" && CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0 \
    cargo build --locked --target-dir target --workspace --bin shardwright --bin shardctl)
  # Renamed last, so that an interrupted build does not count.
  install -D -t "$binaries.part" "$source"/target/debug/{shardwright,shardctl}
  mv "$binaries.part" "$binaries"
  rm -rf "$source"
}

[ -d "$binaries" ] || build >&2
echo "$binaries"

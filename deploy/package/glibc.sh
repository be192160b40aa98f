#!/usr/bin/env bash
# Prints the oldest glibc that the binaries run on, judging by their symbol versions.
#   glibc.sh [--at-most VERSION] BINARY...
set -euo pipefail
limit=
if [ "$1" = --at-most ]; then
  limit=$2
  shift 2
fi
needed=$(readelf --version-info --wide "$@" | grep -oP 'Name: GLIBC_\K[0-9.]+' | sort -V | tail -1)
if [ -n "$limit" ] && ! printf '%s\n' "$needed" "$limit" | sort -VC; then
  echo "$*: needs glibc $needed, which is newer than $limit; build with deploy/package/compile.sh" >&2
  exit 1
fi
echo "$needed"

# shellcheck shell=bash
# Shared by the scripts that build the package, the tarball and the image.

root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
target=$(realpath -m "${CARGO_TARGET_DIR:-$root/target}")
dist=$(realpath -m "${DIST:-$target/dist}")
binaries=$(realpath -m "${BINARIES:-$target/portable/bin}")
# Archives do not depend on when they are built.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$root" log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH

fail() {
  echo "$(basename "$0"): $*" >&2
  exit 1
}

for program in shardwright shardctl; do
  [ -x "$binaries/$program" ] ||
    fail "$binaries/$program is missing: run deploy/package/compile.sh, or set BINARIES to its directory"
done
# The output is like `shardwright 1.0.0 (1a2b3c4d)`; the commit may be missing.
identity=$("$binaries/shardwright" --version | tr -d '()')
read -r _ version commit <<<"$identity"

umask 022
mkdir -p "$dist"
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT

# copy_binaries DIRECTORY: keeps the symbol table, so that backtraces and profiles have function names.
copy_binaries() {
  mkdir -p "$1"
  for program in shardwright shardctl; do strip --strip-debug -o "$1/$program" "$binaries/$program"; done
}

# describe_dependencies DIRECTORY [OPTION...]: writes the third-party notices and the SBOM. They describe
# this source tree, so BINARIES must have been built from it.
describe_dependencies() {
  "$root/deploy/package/third_party.py" "$@" --version "$version" --commit "$commit"
  # The notices of the code that Rust's standard library bundles.
  local notices
  notices=$(cd "$root" && rustc --print sysroot)/share/doc/rust/COPYRIGHT-library.html
  if [ -f "$notices" ]; then
    install -m 644 "$notices" "$1/THIRD-PARTY-NOTICES-rust-std.html"
  else
    echo "warning: $notices is missing, so the notices of Rust's standard library are incomplete" >&2
  fi
}

# archive UID TAR_ARGUMENT...
archive() {
  tar --sort=name --mtime="@$SOURCE_DATE_EPOCH" --numeric-owner --owner="$1" --group="$1" "${@:2}"
}

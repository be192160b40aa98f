#!/usr/bin/env bash
# Writes a consistent copy of a server's data files to standard output, for `backup.physical_command`.
# Run it on the server's host, as the server's system user. See docs/guides/backup.md.
#
#   stream-server.sh [CLIENT_OPTION...]     such as --defaults-extra-file=FILE or --port=3307
#
# MariaDB needs mariadb-backup. MySQL needs the clone plugin, and room for a copy of its data in $TMPDIR.
set -euo pipefail
client=$(command -v mysql || command -v mariadb)
if [[ $("$client" "$@" -Ne 'SELECT VERSION()') == *MariaDB* ]]; then
  exec mariadb-backup "$@" --backup --stream=xbstream
fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
"$client" "$@" -e "CLONE LOCAL DATA DIRECTORY = '$work/data'" >&2
tar -c -C "$work/data" .

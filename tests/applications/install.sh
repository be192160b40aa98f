#!/usr/bin/env bash
# Installs Gitea (conda-forge, needs micromamba) and MediaWiki (Debian, needs apt-get) in DIR, not
# system-wide. The other programs come from `make install-test-tools install-application-tools`.
#   install.sh DIR
set -euo pipefail
mkdir -p "$1"
cd "$1"
[ ! -e complete ] || exit 0
command -v micromamba >/dev/null || { echo "installing Gitea needs micromamba on the PATH" >&2; exit 1; }
rm -rf gitea mediawiki ./*.deb
micromamba create --yes --quiet --prefix "$PWD/gitea" --channel conda-forge gitea=1.25
# Only unpacked, because installing the package would also start a web server.
apt-get download -qq mediawiki mediawiki-classes
for package in ./*.deb; do dpkg-deb --extract "$package" mediawiki; done
rm ./*.deb
touch complete

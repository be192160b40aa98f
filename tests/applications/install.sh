#!/usr/bin/env bash
# Installs Gitea (conda-forge, needs micromamba), MediaWiki (Debian, needs apt-get) and Spring Batch (Maven)
# in DIR, not system-wide. The other programs come from `make install-test-tools install-application-tools`.
#   install.sh DIR [gitea | mediawiki | spring_batch]...
set -euo pipefail
drivers=$(realpath "$(dirname "$0")")
mkdir -p "$1"
cd "$1"
shift

install_gitea() {
  command -v micromamba >/dev/null || { echo "installing Gitea needs micromamba on the PATH" >&2; exit 1; }
  rm -rf gitea
  micromamba create --yes --quiet --prefix "$PWD/gitea" --channel conda-forge gitea=1.25
}

install_mediawiki() {
  rm -rf mediawiki ./*.deb
  # Only unpacked, because installing the package would also start a web server.
  apt-get download -qq mediawiki mediawiki-classes
  for package in ./*.deb; do dpkg-deb --extract "$package" mediawiki; done
  rm ./*.deb
}

install_spring_batch() {
  rm -rf spring_batch
  mkdir spring_batch
  cp "$drivers/spring_batch/pom.xml" spring_batch
  mvn --quiet --file spring_batch dependency:copy-dependencies -DoutputDirectory="$PWD/spring_batch"
}

for application in ${*:-gitea mediawiki spring_batch}; do
  [ ! -e "$application.complete" ] || continue
  "install_$application"
  touch "$application.complete"
done

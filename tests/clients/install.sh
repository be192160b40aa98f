#!/usr/bin/env bash
# Installs the drivers for the client tests (PyMySQL with SQLAlchemy and Django, mysql2, go-sql-driver/mysql,
# Connector/J) and, for the dashboard tests, puppeteer-core (browser control) and axe-core (accessibility checks).
set -euo pipefail
cd "$(dirname "$0")"
python=(pymysql cryptography sqlalchemy django)
python3 -c 'import pymysql, cryptography, sqlalchemy, django' 2>/dev/null ||
  python3 -m pip install --quiet --break-system-packages "${python[@]}" 2>/dev/null ||
  python3 -m pip install --quiet "${python[@]}"
{ [ -d node_modules/mysql2 ] && [ -d node_modules/axe-core ] && [ -d node_modules/puppeteer-core ]; } ||
  npm install --no-save --silent --no-fund --no-audit --no-package-lock --ignore-scripts
(cd go && go build -o /dev/null .)
if [ ! -f build/Scenario.class ] || [ Scenario.java -nt build/Scenario.class ]; then
  mkdir -p build
  ls build/mysql-connector-j-*.jar >/dev/null 2>&1 ||
    mvn -q dependency:copy -Dartifact=com.mysql:mysql-connector-j:9.1.0 -DoutputDirectory="$PWD/build"
  ls build/protobuf-java-*.jar >/dev/null 2>&1 || true
  javac -cp "build/*" -d build Scenario.java
fi

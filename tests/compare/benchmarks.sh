#!/usr/bin/env bash
# Extracts the schemas and queries of the Join Order Benchmark and TPC-DS (MySQL dialect) from the tests
# of a Go module. They are third-party content, so they are downloaded, not vendored. Requires go and perl.
#   benchmarks.sh DIR     writes {job,tpcds}.{schema,queries} there, one statement or query a line
set -euo pipefail

module=github.com/dolthub/go-mysql-server@v0.20.1-0.20260812191550-bda99d66b4bf
mkdir -p "$1"
cd "$1"
[ -e complete ] && exit
from=$(go mod download -json "$module" | sed -n 's/^\s*"Dir": "\(.*\)",$/\1/p')/enginetest

extract() {
  perl -0ne 'print s/\s+/ /gr, "\n" for /^ *(create (?:table|index) .*?);/gims' \
    "$from/scriptgen/setup/scripts/$2" >"$1.schema"
  # Most are Go raw strings; a few are concatenations of quoted strings.
  perl -0ne 'print s/--.*|\\n|" \+\s+"/ /gr =~ s/\s+/ /gr, "\n" for /Query: (?|`(.*?)`|"(.*?)"),\n/gs' \
    "$from/queries/$3" >"$1.queries"
}

extract job imdb imdb_plans.go
extract tpcds tpcds tpc_ds_plans.go
# Adapt to MariaDB: WITH ROLLUP, which allows no ORDER BY; aliases for derived tables; no space
# after a function name.
perl -pi -e 's/rollup ?\((.*?)\)( order by .*?(?= limit))?/$1 with rollup/g;
  s/(by c_customer_sk\))(\), best)|(best_ss_customer\)\))( limit)/$1$3 x$2$4/g;
  s/(\+ 2\))( where i_brand_id)/$1 x$2/;
  s/(c_first_name\)|<= 10 \) \))( order by)/$1 x$2/g;
  s/\b(sum|cast) \(/$1(/gi' tpcds.queries
touch complete

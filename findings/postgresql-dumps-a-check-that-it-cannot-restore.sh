#!/usr/bin/env bash
# A CHECK calls a function, and that function names a table without its schema. All rows are valid.
# Guess:  pg_restore accepts what pg_dump has written without a warning, at least if a restore of the schema alone succeeds.
# Seen:   with PostgreSQL 18.6, the schema is restored, but the rows fail with `relation "colours" does not exist`, although it exists.
#         A dump empties the search path, and the CHECK runs for each row.
# So:     a rollback empties and restores the database in one transaction (packages/program/src/databases/postgresql.ts).
# Needs:  micromamba.
set -euo pipefail
cd "$(mktemp -d)"
trap 'kill $(jobs -p); wait; rm -rf "$PWD"' EXIT
micromamba create --quiet --yes --prefix "$PWD/conda" --override-channels --channel conda-forge postgresql=18.6 > /dev/null
as=(env); [ "$(id -u)" != 0 ] || { chown nobody .; as=(setpriv --reuid=nobody --regid=nogroup --clear-groups); }
export PATH=$PWD/conda/bin:$PATH PGHOST=$PWD PGUSER=postgres
"${as[@]}" initdb --username postgres --auth trust --no-locale --no-sync data > /dev/null
"${as[@]}" postgres -D data -k "$PWD" -h '' 2> log &
for _ in {1..300}; do pg_isready --quiet && break; sleep 0.1; done
psql -Xq -v ON_ERROR_STOP=1 <<'SQL'
create table colours as select 'red' as name;
create function is_colour(text) returns boolean language sql as 'select $1 in (table colours)';
create table shirts (colour text check (is_colour(colour)));
insert into shirts values ('red');
create database only_schema;
create database whole;
SQL
{
  pg_dump --format custom --file dump 2>&1 && echo dumped
  pg_restore --schema-only --dbname only_schema dump 2>&1 && echo 'schema restored'
  { pg_restore --dbname whole dump 2>&1 || true; } | grep -o 'ERROR.*'
  psql -XAt whole -c 'select (select count(*) from colours), (select count(*) from shirts)'
} | tee seen.txt
diff seen.txt - <<'SEEN'
dumped
schema restored
ERROR:  relation "colours" does not exist
1|0
SEEN

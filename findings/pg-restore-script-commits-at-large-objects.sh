#!/usr/bin/env bash
# psql runs the script of pg_restore between BEGIN and ROLLBACK.
# Guess:  the database stays empty, whatever the dump contains.
# Seen:   with PostgreSQL 18.6, it keeps 0 tables without a large object, and 1 table with one. The script has a COMMIT of its own behind
#         the large objects, which ends the caller's transaction.
# So:     a restore passes `--single-transaction`, whose script has its only COMMIT at the end (packages/program/src/databases/postgresql.ts).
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
createdb target
for statement in 'create table notes ()' "select lo_from_bytea(0, 'large')"; do
  psql -Xq -o /dev/null -c "$statement"
  pg_dump --format custom | pg_restore --file script.sql
  psql -Xq -o /dev/null -v ON_ERROR_STOP=1 target -c begin -f script.sql -c rollback
  psql -XAt target -c "select count(*) from pg_tables where schemaname = 'public'"
done | tee seen.txt
diff seen.txt - <<< $'0\n1'

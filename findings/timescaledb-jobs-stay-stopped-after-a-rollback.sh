#!/usr/bin/env bash
# A transaction calls timescaledb_pre_restore(), and is rolled back.
# Guess:  the database is as before.
# Seen:   with TimescaleDB 2.31.0 on PostgreSQL 18.6, `timescaledb.restoring` is off again, but the scheduler of background jobs stays
#         stopped: "off|1" becomes "off|0", also after the launcher's next round. Only restart_background_workers() brings "off|1" back.
# So:     a restore asks for that restart at once (packages/program/src/databases/postgresql.ts).
# Needs:  a Debian machine whose mirror has these versions.
set -euo pipefail
. "$(dirname "$0")/../.ci/debian.sh"
cd "$(mktemp -d)"
trap 'kill $(jobs -p); wait; rm -rf "$PWD"' EXIT
work=$PWD
from_debian "$PWD/root" forky install --download-only --no-install-recommends 'postgresql-18=18.6*' 'postgresql-18-timescaledb=2.31.0*'
# The tools need the C library of their own Debian.
bin=$PWD/root/usr/lib/postgresql/18/bin lib=$(echo "$PWD"/root/usr/lib/*-linux-gnu)
mv "$bin" "$bin.real"
for tool in initdb postgres psql pg_isready; do
  printf '#!/bin/sh\nexec %s "$@"\n' "$lib/ld-linux-*.so.? --library-path $lib --argv0 $bin/$tool $bin.real/$tool" | install -D /dev/stdin "$bin/$tool"
done
as=(env); [ "$(id -u)" != 0 ] || { chown nobody .; as=(setpriv --reuid=nobody --regid=nogroup --clear-groups); }
export PATH=$bin:$PATH PGHOST=$PWD PGUSER=postgres
"${as[@]}" initdb --username postgres --auth trust --no-locale --no-sync data > /dev/null
"${as[@]}" postgres -D data -k "$PWD" -h '' --shared_preload_libraries=timescaledb --timescaledb.telemetry_level=off --timescaledb.bgw_launcher_poll_time=500 2> log &
for _ in {1..300}; do pg_isready --quiet && break; sleep 0.1; done
for statement in 'create extension timescaledb' 'begin; select timescaledb_pre_restore(); rollback' \
  'select _timescaledb_functions.restart_background_workers()'; do
  psql -Xq -o /dev/null -c "$statement"
  sleep 5
  psql -XAt -c "select current_setting('timescaledb.restoring'), count(*) from pg_stat_activity where backend_type ~ 'Scheduler'"
done | tee seen.txt
diff seen.txt - <<< $'off|1\noff|0\noff|1'

#!/usr/bin/env bash
# Many plain writes to LevelDB, and then one write with `sync: true`. Needs Linux and strace.
# Guess:  the synced write also makes all earlier writes durable, as in a database with one write-ahead log.
# Seen:   classic-level 3.0.0 starts a new log when its write buffer is full, and never syncs the old log. If the synced write opens the new
#         log, only that log is synced. The earlier writes become durable later, when a background thread has written their table.
# So:     after a synced write, sync the older logs yourself. Otherwise a power cut can keep the last write and lose those before it.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init --yes > /dev/null
npm install --silent --no-audit --no-fund classic-level@3.0.0
cat > seen.mjs <<'JS'
import { ClassicLevel } from 'classic-level'

const database = new ClassicLevel('./db')
await database.batch(Array.from({ length: 5000 }, (_, i) => ({ type: 'put', key: `${i}`, value: 'x'.repeat(1000) })))
await database.put('last', 'x', { sync: true })
await database.close()
JS
strace -f -y -e trace=write,fsync,fdatasync -o trace.txt node seen.mjs
logsOf() { grep -E "$1\([0-9]+<[^>]*\.log>" trace.txt | grep -oE '[0-9]+\.log' | sort -u | xargs; }
printf 'written: %s\nsynced: %s\n' "$(logsOf write)" "$(logsOf sync)" | tee seen.txt
diff seen.txt - <<'END'
written: 000003.log 000004.log
synced: 000004.log
END

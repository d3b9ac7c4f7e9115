#!/usr/bin/env bash
# A program runs `INSERT … RETURNING` through `node:sqlite` 100 times, on a disk that has room for only some of the rows.
# Guess:  `get()` and `all()` both throw when the row cannot be stored.
# Seen:   with Node 24.21.0, `all()` throws. `get()` returns all 100 rows without an error, although most of them are not stored.
# So:     the example that the tests run on full disks writes with `all()` (packages/examples/src/notes/v1/notes.mjs).
# Needs:  npm, and user namespaces.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm install --prefix . --silent --no-audit --no-fund node@24.21.0
cat > insert.mjs << 'END'
import { DatabaseSync } from 'node:sqlite'
const method = process.argv[2]
const db = new DatabaseSync('disk/db')
db.exec('create table notes (text)')
const insert = db.prepare('insert into notes values (?) returning rowid')
let acknowledged = 0
try {
  for (; acknowledged < 100; acknowledged++) insert[method]('a'.repeat(20_000))
} catch (error) {
  console.log(`${method}: ${error.message}`)
}
const { stored } = db.prepare('select count(*) as stored from notes').get()
console.log(`${method}: ${stored === acknowledged ? 'all' : stored < 50 ? 'under half' : 'most'} of the acknowledged rows are stored`)
END
mkdir disk
for method in all get; do
  unshare --map-root-user --mount sh -ec "mount -t tmpfs -o size=512k tmpfs disk; node_modules/.bin/node --no-warnings insert.mjs $method"
done | tee seen.txt
diff seen.txt - << 'END'
all: database or disk is full
all: all of the acknowledged rows are stored
get: under half of the acknowledged rows are stored
END

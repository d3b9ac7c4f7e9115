#!/usr/bin/env bash
# One key is overwritten while a snapshot is open, and LevelDB then compacts its tables.
# Guess:  a snapshot changes only the reads that use it.
# Seen:   classic-level 3.0.0 splits the versions of the key between two tables, and later moves only the newer table down a level. `get`
#         then returns an old value, also after the snapshot is closed. An iterator still returns the newest one.
# So:     let no snapshot span two writes. Iterators and the asynchronous `get` take snapshots too.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init --yes > /dev/null
npm install --silent --no-audit --no-fund classic-level@3.0.0
cat > seen.mjs <<'JS'
import { randomBytes } from 'node:crypto'
import { ClassicLevel } from 'classic-level'

const database = new ClassicLevel('./db')
const compact = key => database.compactRange(key, key)
for (const keys of [['a'], ['y'], ['a', 'z']]) {
  for (const key of keys) await database.put(key, key)
  await compact('~')
}
const snapshot = database.snapshot()
for (let i = 0; i < 70; i++) await database.put('k', `old ${randomBytes(30_000).toString('base64')}`)
await database.put('k', 'new')
await database.put('z', 'z')
await compact('z')
await snapshot.close()
await compact('a')
console.log('get:', (await database.get('k')).slice(0, 3))
console.log('iterator:', ...(await database.values({ gte: 'k', lte: 'k' }).all()))
await database.close()
JS
node seen.mjs | tee seen.txt
diff seen.txt - <<'END'
get: old
iterator: new
END

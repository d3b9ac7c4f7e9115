#!/usr/bin/env bash
# The disk of an open LevelDB fills up, and one write fails. Space is freed, and 1,000 more writes follow. Needs Linux and user namespaces.
# Guess:  the failed write is lost, and every write that succeeds with `sync: true` is still there after a restart.
# Seen:   classic-level 3.0.0 accepts the later writes, and reads them back. After a clean close and open, they are gone, without an error.
#         The failed write left half a record in the log, so LevelDB looks for the later records at the wrong places.
# So:     after any failed write, close the database and open it again before the next write.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init --yes > /dev/null
npm install --silent --no-audit --no-fund classic-level@3.0.0
cat > seen.mjs <<'JS'
import { rm, writeFile } from 'node:fs/promises'
import { ClassicLevel } from 'classic-level'

const database = new ClassicLevel('disk/db')
const put = key => database.put(key, 'x'.repeat(3000), { sync: true })
const countLater = async () => (await database.keys({ gte: 'later' }).all()).length

await put('first')
await writeFile('disk/filler', Buffer.alloc(16 << 20)).catch(() => {})
await put('failed').catch(error => console.log(`on the full disk: ${error.code}`))
await rm('disk/filler')
for (let i = 0; i < 1000; i++) await put(`later ${i}`)
console.log(`later writes before the restart: ${await countLater()}`)
await database.close()
await database.open()
console.log(`later writes after the restart: ${await countLater()}`)
JS
mkdir disk
unshare --map-root-user --mount sh -c 'mount -t tmpfs -o size=16m tmpfs disk && node seen.mjs' | tee seen.txt
diff seen.txt - <<'END'
on the full disk: LEVEL_IO_ERROR
later writes before the restart: 1000
later writes after the restart: 0
END

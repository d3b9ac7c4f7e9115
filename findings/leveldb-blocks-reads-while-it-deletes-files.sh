#!/usr/bin/env bash
# LevelDB compacts in the background, on a file system that needs 300 ms to delete a file (strace delays each unlink). Needs Linux and strace.
# Guess:  only the background thread waits. A read of one key stays fast.
# Seen:   in classic-level 3.0.0, the read waits for the deletion, and `getSync` blocks the event loop meanwhile.
#         Its LevelDB 1.20 deletes the inputs of a compaction while it holds the lock of the whole database.
# So:     during heavy writes, keep the tables open. Deleting an open file only removes its name, and the close frees its blocks.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init --yes > /dev/null
npm install --silent --no-audit --no-fund classic-level@3.0.0
cat > seen.mjs <<'JS'
import { setTimeout as wait } from 'node:timers/promises'
import { ClassicLevel } from 'classic-level'

const database = new ClassicLevel('db')
await database.put('key', 'value')
let isCompacting = true
database.compactRange('a', 'z').then(() => (isCompacting = false))
let longestMs = 0
while (isCompacting) {
  const begunMs = performance.now()
  database.getSync('key')
  longestMs = Math.max(longestMs, performance.now() - begunMs)
  await wait(1)
}
console.log(`a read took more than 200 ms: ${longestMs > 200}`)
JS
strace -f -o /dev/null -e trace=unlink,unlinkat -e inject=unlink,unlinkat:delay_enter=300000 node seen.mjs | tee seen.txt
diff seen.txt - <<'END'
a read took more than 200 ms: true
END

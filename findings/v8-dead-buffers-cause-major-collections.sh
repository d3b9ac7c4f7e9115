#!/usr/bin/env bash
# A server allocates a Buffer of 64 KiB for each read, and drops it at once.
# Guess:  such short-lived objects are freed by cheap minor garbage collections.
# Seen:   in Node 24.21.0, 1 GB of them causes many major collections, and fewer minor ones. Each major one marks the whole heap.
# So:     start a minor collection after every few megabytes, or reuse the buffers.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init --yes > /dev/null
npm install --silent --no-audit --no-fund "node-linux-$(node --print process.arch)@24.21.0"
cat > count.mjs <<'JS'
import { GCProfiler } from 'node:v8'

globalThis.heap = Array.from({ length: 200_000 }, (_, i) => ({ name: `entry ${i}` }))
gc()
const profiler = new GCProfiler()
profiler.start()
for (let i = 1; i <= 16_000; i++) {
  Buffer.allocUnsafeSlow(65_536)
  if (i % 16 === 0) await new Promise(setImmediate)
  if (i % 64 === 0 && process.argv[2] === 'helped') gc({ type: 'minor' })
}
const { statistics } = profiler.stop()
console.log(['MarkSweepCompact', 'Scavenge'].map(type => statistics.filter(each => each.gcType === type).length).join(' '))
JS
count() { node_modules/.bin/node --expose-gc count.mjs "$1"; }
read -r major minor <<< "$(count plain)"
read -r helped _ <<< "$(count helped)"
echo "collections: $major major and $minor minor; $helped major with a minor one after every 4 MiB"
((major > 5 && major > minor && 2 * helped < major))

#!/usr/bin/env bash
# A server that was idle for a while, and then streams data. Node's streams call process.nextTick several times for each request.
# Guess:  full garbage collections in an idle process do not change the cost of later ticks, once the code is warm again.
# Seen:   in Node 24.21.0, each later tick takes more than three times as much processor time. This does not happen if one entry of
#         the tick queue was kept alive during the collections.
# So:     keep one entry alive from the start. executionAsyncResource() returns it inside a tick.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init --yes > /dev/null
npm install --silent --no-audit --no-fund "node-linux-$(node --print process.arch)@24.21.0"
cat > cost.mjs <<'JS'
import { executionAsyncResource } from 'node:async_hooks'

const kind = process.argv[2]
const tick = count =>
  new Promise(resolve => {
    const next = () => (--count > 0 ? process.nextTick(next) : setImmediate(resolve))
    next()
  })
if (kind === 'kept') process.nextTick(() => (globalThis.entry = executionAsyncResource()))
await tick(100)
if (kind !== 'fresh') for (let i = 0; i < 4; i++) gc()
await tick(500_000)
const before = process.cpuUsage()
await tick(2_000_000)
console.log(`${process.cpuUsage(before).user}`)
JS
cost() { node_modules/.bin/node --expose-gc cost.mjs "$1"; }
fresh=$(cost fresh) collected=$(cost collected) kept=$(cost kept)
echo "microseconds for two million ticks: fresh $fresh, collected $collected, kept $kept"
((collected > 3 * fresh && kept < 2 * fresh))

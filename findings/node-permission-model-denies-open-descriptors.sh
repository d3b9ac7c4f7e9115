#!/usr/bin/env bash
# A process under `--permission` syncs a file that it may write, and reads from a socket that its parent has passed to it.
# Guess:  both work, because permissions are checked when something is opened.
# Seen:   Node 26.15.1 denies the sync, and no flag allows it. It also denies the inherited socket, unless `--allow-net` allows the whole
#         network.
# So:     code that writes durably cannot run under the permission model. A confined child can talk to its parent over Node's IPC channel.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init --yes > /dev/null
npm install --silent --no-audit --no-fund "node-linux-$(node -p process.arch)@26.15.1"
cat > seen.mjs <<'JS'
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { open } from 'node:fs/promises'
import { Socket } from 'node:net'

async function sync() {
  await using file = await open('data', 'w')
  await file.write('milk')
  await file.sync()
}
const read = async () => once(new Socket({ fd: 3 }), 'data')

if (process.send) {
  for (const act of [sync, read]) process.send(`${act.name}: ${await act().then(() => 'works', error => error.code)}`)
  process.exit()
}
for (const flags of [[], ['--allow-net']]) {
  const execArgv = ['--permission', '--no-warnings', '--allow-fs-read=*', '--allow-fs-write=*', ...flags]
  const child = fork(import.meta.filename, { execArgv, stdio: ['ignore', 'inherit', 'inherit', 'pipe', 'ipc'] })
  child.stdio[3].on('error', () => undefined).end('hello')
  child.on('message', line => console.log(flags[0] ?? 'all files', line))
  await once(child, 'disconnect')
}
JS
node_modules/.bin/node seen.mjs | tee seen.txt
diff seen.txt - <<'END'
all files sync: ERR_ACCESS_DENIED
all files read: ERR_ACCESS_DENIED
--allow-net sync: ERR_ACCESS_DENIED
--allow-net read: works
END

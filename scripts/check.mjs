// Runs all static checks, two at a time. Each prints one line if it passes, and its findings if it fails.
//
//   node scripts/check.mjs [name …]

import { spawn } from 'node:child_process'
import { globSync } from 'node:fs'
import { dirname } from 'node:path'
import { fileURLToPath } from 'node:url'

const root = dirname(dirname(fileURLToPath(import.meta.url)))

const checks = {
  lint: ['oxlint'],
  types: [
    'node',
    'node_modules/@typescript/native/bin/tsc',
    '--build',
    ...globSync('packages/*/tsconfig.json', { cwd: root })
  ],
  arrows: ['depcruise', '--config', '.dependency-cruiser.js', 'packages', 'test'],
  documented: ['typedoc', '--emit', 'none', '--logLevel', 'Warn'],
  unused: ['knip', '--no-progress', '--no-config-hints'],
  format: ['oxfmt', '--check'],
  published: ['node', 'scripts/check-published.mjs'],
  reference: ['node', 'scripts/write-reference.mjs', '--check'],
  pins: ['node', 'scripts/check-pins.mjs'],
  'test-files': ['node', 'scripts/check-test-files.mjs'],
  shards: ['node', 'scripts/shards.mjs', 'check']
}

const asked = process.argv.slice(2)
const unknown = asked.filter(name => !(name in checks))
if (unknown.length > 0) {
  console.error(`unknown check: ${unknown.join(', ')}; choose from ${Object.keys(checks).join(', ')}`)
  process.exit(2)
}

const waiting = Object.entries(checks).filter(([name]) => asked.length === 0 || asked.includes(name))
const failed = []
await Promise.all([work(), work()])
if (failed.length > 0) {
  console.error(`\nfailed: ${failed.join(', ')}`)
  process.exitCode = 1
}

async function work() {
  for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) {
    const [name, command] = next
    const started = Date.now()
    const { ok, output } = await run(command)
    console.log(`${ok ? 'ok  ' : 'FAIL'} ${name} (${((Date.now() - started) / 1000).toFixed(1)} s)`)
    if (ok) continue
    failed.push(name)
    console.log(output)
  }
}

/** Finds the command on PATH, to which npm scripts add node_modules/.bin. Buffers the output, so that two checks do not mix. */
function run([command, ...args]) {
  return new Promise(done => {
    const child = spawn(command, args, { cwd: root, stdio: ['ignore', 'pipe', 'pipe'] })
    let output = ''
    child.stdout.on('data', data => (output += data))
    child.stderr.on('data', data => (output += data))
    child.on('error', error => done({ ok: false, output: `cannot start ${command}: ${error.message}` }))
    child.on('close', code => done({ ok: code === 0, output }))
  })
}

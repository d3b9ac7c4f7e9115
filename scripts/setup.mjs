// Prepares a clone: installs the dependencies if node_modules differs from the lockfile, and builds if a source has
// changed. It runs before anything is installed, so it starts on the Node of the machine. On Linux, it then builds with
// the Node that the lockfile pins (node_modules/.bin/node), which also goes into a server's archive.
//
//   node scripts/setup.mjs [--quiet]

import { spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, unlinkSync, writeFileSync } from 'node:fs'
import { delimiter, dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'

const NODE_MAJOR_MIN = 26
const LOCK_WAIT_MS = 10 * 60_000

const root = dirname(dirname(fileURLToPath(import.meta.url)))
const quiet = process.argv.includes('--quiet')
const pinnedNode = join(root, 'node_modules', '.bin', 'node')
const stampFile = join(root, 'node_modules', '.cache', 'instar', 'build.txt')
const lockFile = join(root, '.setup.lock')
const hasPinnedNode = process.platform === 'linux' && ['x64', 'arm64'].includes(process.arch)

assertUsableSystem()
if (!isInstalled() || !isBuilt()) {
  takeLock()
  if (!isInstalled()) install()
  if (!isBuilt()) build()
}

function assertUsableSystem() {
  if (process.platform === 'win32')
    fail(
      'Instar does not run on Windows itself: clone it inside WSL 2 (https://learn.microsoft.com/windows/wsl/install).'
    )
  if (parseInt(process.versions.node) < NODE_MAJOR_MIN)
    fail(`Instar needs Node.js ${NODE_MAJOR_MIN} or newer; this is ${process.versions.node}.`)
}

/** Whether node_modules matches package-lock.json. */
function isInstalled() {
  const wanted = readPackages(join(root, 'package-lock.json'))
  const present = readPackages(join(root, 'node_modules', '.package-lock.json'))
  if (wanted === undefined) fail('package-lock.json is missing or broken: restore it with git.')
  if (present === undefined || (hasPinnedNode && !existsSync(pinnedNode))) return false
  return Object.entries(wanted).every(([path, entry]) => {
    const found = present[path]
    if (!path.includes('node_modules/')) return true
    if (found === undefined) return entry.optional === true // made for another platform
    return found.version === entry.version && found.integrity === entry.integrity && found.resolved === entry.resolved
  })
}

function readPackages(file) {
  try {
    return JSON.parse(readFileSync(file, 'utf8')).packages
  } catch {
    return undefined // absent or cut off: both mean 'missing or incomplete: install again'
  }
}

function install() {
  // Update an existing tree in place: `npm ci` would delete it while other processes use it.
  const fresh = !existsSync(join(root, 'node_modules', '.package-lock.json'))
  say(`installing the dependencies (npm ${fresh ? 'ci' : 'install'})`)
  run(fresh ? ['npm', 'ci', '--loglevel=error'] : ['npm', 'install', '--no-save', '--loglevel=error'], pathWithoutBin())
  if (!isInstalled()) fail('npm has succeeded, but node_modules does not match package-lock.json.')
}

/** npm replaces node_modules/.bin/node, so it must itself run on the Node of the machine. */
function pathWithoutBin() {
  const bin = join('node_modules', '.bin')
  const path = (process.env.PATH ?? '').split(delimiter)
  return path.filter(entry => !entry.endsWith(bin)).join(delimiter)
}

function isBuilt() {
  if (packageNames().some(name => !existsSync(join(root, 'packages', name, 'dist', '.tsbuildinfo')))) return false
  try {
    return readFileSync(stampFile, 'utf8') === sourceStamp()
  } catch {
    return false // never built
  }
}

function build() {
  say('building')
  const stamp = sourceStamp() // taken before the build, so that a source that changes meanwhile is built next time
  const node = hasPinnedNode ? pinnedNode : process.execPath
  run([node, 'node_modules/@typescript/native/bin/tsc', '-b', ...packageNames().map(name => `packages/${name}`)])
  say('bundling')
  run([node, join(root, 'scripts', 'bundle.mjs')])
  mkdirSync(dirname(stampFile), { recursive: true })
  writeFileSync(stampFile, stamp)
}

/** A digest of the path, size and time of every file that the build reads. */
function sourceStamp() {
  const hash = createHash('sha256')
  const add = path => {
    const { size, mtimeMs } = statSync(path)
    hash.update(`${path}:${size}:${mtimeMs}\n`)
  }
  for (const name of ['package-lock.json', 'tsconfig.base.json', 'scripts/bundle.mjs']) add(join(root, name))
  for (const name of packageNames()) {
    const folder = join(root, 'packages', name)
    add(join(folder, 'package.json'))
    add(join(folder, 'tsconfig.json'))
    const sources = readdirSync(join(folder, 'src'), { recursive: true, withFileTypes: true })
    const files = sources.filter(entry => entry.isFile()).map(entry => join(entry.parentPath ?? entry.path, entry.name))
    for (const file of files.sort()) add(file)
  }
  return hash.digest('hex')
}

function packageNames() {
  const names = readdirSync(join(root, 'packages')).sort()
  return names.filter(name => existsSync(join(root, 'packages', name, 'tsconfig.json')))
}

/** Prevents two set-ups of one clone at the same time. The second one waits. */
function takeLock() {
  const waitsUntil = Date.now() + LOCK_WAIT_MS
  for (let hasWarned = false; ;) {
    try {
      writeFileSync(lockFile, String(process.pid), { flag: 'wx' })
      break
    } catch (error) {
      if (error.code !== 'EEXIST') throw error
    }
    const owner = lockOwner()
    if (owner === undefined) continue
    if (!isRunning(owner)) removeLock()
    else if (Date.now() > waitsUntil) fail(`another set-up (process ${owner}) does not end; stop it and try again.`)
    else if (!hasWarned) {
      hasWarned = true
      say(`waiting for another set-up (process ${owner})`)
    }
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 200)
  }
  process.on('exit', removeLock)
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => process.exit(1))
}

function lockOwner() {
  try {
    return Number(readFileSync(lockFile, 'utf8'))
  } catch {
    return undefined // just released
  }
}

function isRunning(pid) {
  if (!(pid > 0)) return false
  try {
    process.kill(pid, 0)
    return true
  } catch (error) {
    return error.code === 'EPERM'
  }
}

function removeLock() {
  try {
    unlinkSync(lockFile)
  } catch {
    // already removed
  }
}

function run([command, ...args], path = process.env.PATH) {
  const stdio = ['ignore', quiet ? process.stderr : 'inherit', 'inherit']
  const started = Date.now()
  const { status, error } = spawnSync(command, args, { cwd: root, stdio, env: { ...process.env, PATH: path } })
  if (error !== undefined) fail(`cannot start ${command}: ${error.message}`)
  if (status !== 0) fail(`${[command, ...args].join(' ').replaceAll(root + '/', '')} failed; see above.`)
  say(`done in ${((Date.now() - started) / 1000).toFixed(1)} s`)
}

function say(line) {
  if (!quiet) console.log(`set-up: ${line}`)
}

function fail(line) {
  console.error(`set-up: ${line}`)
  process.exit(1)
}

// Divides the files of .ci/long into the shards of .ci/shards.json. A file belongs to the shard with the longest path that begins the
// file's path. So no file is in two shards, and a new file joins the shard of its folder.
//
//   node scripts/shards.mjs list            prints each shard with its subject
//   node scripts/shards.mjs files WORD …    prints the files of these shards, and those whose path contains one of the other words
//   node scripts/shards.mjs turn SEED       prints the files of a plain run, which has a seventh of the weekly ones
//   node scripts/shards.mjs code FILE …     prints these test files, and the test modules that they import
//   node scripts/shards.mjs times FILE      prints the slowest files and the time of each shard, from a file of record-file-times.mjs
//   node scripts/shards.mjs check [folder]  fails if a file has no shard, a shard is too long, or a path is listed twice or has no file

import { execFileSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'

/** The processor time of a shard. Two cores of half the speed need 30 minutes for it. */
const shardSecondsMax = 1800

const home = dirname(dirname(fileURLToPath(import.meta.url)))
const [action, ...words] = process.argv.slice(2)
const root = action === 'check' ? resolve(words[0] ?? home) : home
const shards = JSON.parse(readFileSync(join(root, '.ci/shards.json'), 'utf8'))
const entries = Object.entries(shards)
  .flatMap(([shard, { paths }]) => paths.map(path => ({ shard, path })))
  .sort((a, b) => b.path.length - a.path.length)
const entryOf = file => entries.find(({ path }) => relative(root, file).startsWith(path))

const actions = { list, files, turn, code, times, check }
if (!Object.hasOwn(actions, action)) {
  console.error(`unknown action: ${action}; choose from ${Object.keys(actions).join(', ')}`)
  process.exit(2)
}
const lines = actions[action]()
for (const line of lines) console.log(line)
if (action === 'check' && lines.length > 0) process.exitCode = 1

function list() {
  return Object.entries(shards).map(([name, { about }]) => `  ${name.padEnd(16)}${about}`)
}

function files() {
  const all = longFiles()
  const select = word =>
    all.filter(file =>
      Object.hasOwn(shards, word) ? entryOf(file)?.shard === word : relative(root, file).includes(word)
    )
  const unknown = words.find(word => select(word).length === 0)
  if (unknown === undefined) return words.length === 0 ? all : [...new Set(words.flatMap(select))]
  console.error(`"${unknown}" is neither a shard nor in the path of a file of the long job; see .ci/long --help`)
  process.exit(2)
}

/** A weekly file's turn depends only on its path. So any seven consecutive seeds run it once, also if other files change meanwhile. */
function turn() {
  const turnOf = file => hash('sha256', relative(root, file), 'buffer').readUInt32BE() % 7
  return longFiles().filter(file => !file.endsWith('.weekly.test.ts') || turnOf(file) === Number(words[0]) % 7)
}

function code() {
  const found = new Set(words)
  for (const file of found)
    for (const [, name] of readFileSync(file, 'utf8').matchAll(/from '(\..+)\.js'$/gm)) {
      const path = join(dirname(file), `${name}.ts`)
      // The file of `needs` names every tool.
      if (existsSync(path) && !relative(root, path).includes('/src/') && !path.endsWith('/needs.ts')) found.add(path)
    }
  return [...found]
}

function times() {
  const all = readTimes(words[0])
  const sum = (files, key) => files.reduce((ms, each) => ms + each[key], 0)
  const row = (name, files) =>
    `${['ranMs', 'shareMs'].map(key => `${Math.round(sum(files, key) / 1000)} s`.padStart(9)).join('')}  ${name}`
  const slowest = nameOf =>
    [...Map.groupBy(all, nameOf)]
      .sort(([, a], [, b]) => sum(b, 'shareMs') - sum(a, 'shareMs'))
      .map(([name, files]) => row(name, files))
  const searches = all.filter(({ file }) => !/\.(long|weekly)\.test\.ts$/.test(file))
  return [
    '      ran    share  (files that run together share that time, so the shares add up to the time of the tests)',
    ...slowest(({ file, isRunning }) => `${relative(root, file)}${isRunning ? ' (did not end)' : ''}`).slice(0, 30),
    ...slowest(({ file }) => `shard ${entryOf(file)?.shard}`),
    row('all searches', searches),
    row('total', all)
  ]
}

function readTimes(path) {
  const events = readFileSync(path, 'utf8')
    .split('\n')
    .filter(Boolean)
    .map(line => JSON.parse(line))
  const files = new Map()
  for (const [i, { event, file, atMs }] of events.entries()) {
    files.set(file, { file, ranMs: 0, shareMs: 0, ...files.get(file), isRunning: event === 'start' })
    const running = [...files.values()].filter(each => each.isRunning)
    const spanMs = (events[i + 1]?.atMs ?? Date.now()) - atMs
    for (const each of running) {
      each.ranMs += spanMs
      each.shareMs += spanMs / running.length
    }
  }
  return [...files.values()]
}

function check() {
  const kept = JSON.parse(readFileSync(join(root, '.ci/times/long.json'), 'utf8')).seconds
  const secondsOf = file => kept[relative(root, file)] ?? 0
  const all = longFiles()
  const used = new Set(all.map(entryOf))
  return [
    ...all
      .filter(file => entryOf(file) === undefined)
      .map(file => `${relative(root, file)}: no shard runs it; add its folder to .ci/shards.json`),
    // The second of two equal paths gets no file either.
    ...entries
      .filter(entry => !used.has(entry))
      .map(
        ({ shard, path }) => `${path}: the shard ${shard} gets no file by this path; remove it from .ci/shards.json`
      ),
    ...[...Map.groupBy(all, file => entryOf(file)?.shard)]
      .map(([shard, files]) => [shard, Math.round(files.reduce((sum, file) => sum + secondsOf(file), 0))])
      .filter(([, seconds]) => seconds > shardSecondsMax)
      .map(
        ([shard, seconds]) =>
          `${shard}: the shard takes ${seconds} processor seconds; split it into shards of at most ${shardSecondsMax}`
      )
  ]
}

function longFiles() {
  const vitest = [join(home, 'node_modules/vitest/vitest.mjs'), 'list', '--filesOnly', '--mode', 'large']
  const places = ['--root', root, '--config', join(home, 'vitest.config.ts')]
  const json = execFileSync(process.execPath, [...vitest, ...places, '--json'], { cwd: root, encoding: 'utf8' })
  return JSON.parse(json)
    .map(({ file }) => file)
    .sort()
}

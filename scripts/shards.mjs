// Divides the files of .ci/long into the shards of .ci/shards.json. A file belongs to the shard with the longest path that begins the
// file's path. So no file is in two shards, and a new file joins the shard of its folder.
//
//   node scripts/shards.mjs list            prints each shard with its subject
//   node scripts/shards.mjs files WORD …    prints the files of a shard, or the files that these arguments of vitest select
//   node scripts/shards.mjs code FILE …     prints these test files, and the test modules that they import
//   node scripts/shards.mjs times FILE      prints the slowest files and the time of each shard, from a file of record-file-times.mjs
//   node scripts/shards.mjs check [folder]  fails if a file has no shard, or a path is listed twice or has no file

import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { listTestCode } from './test-inputs.mjs'

const home = dirname(dirname(fileURLToPath(import.meta.url)))
const [action, ...words] = process.argv.slice(2)
const root = action === 'check' ? resolve(words[0] ?? home) : home
const shards = JSON.parse(readFileSync(join(root, '.ci/shards.json'), 'utf8'))
const entries = Object.entries(shards)
  .flatMap(([shard, { paths }]) => paths.map(path => ({ shard, path })))
  .sort((a, b) => b.path.length - a.path.length)
const entryOf = file => entries.find(({ path }) => relative(root, file).startsWith(path))

const actions = { list, files, code, times, check }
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
  const [shard, ...rest] = words
  return Object.hasOwn(shards, shard)
    ? longFiles(rest).filter(file => entryOf(file)?.shard === shard)
    : longFiles(words)
}

function code() {
  // The file of `needs` names every tool.
  return listTestCode(words).filter(file => !file.endsWith('/needs.ts'))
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
  const searches = all.filter(({ file }) => !file.endsWith('.long.test.ts'))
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
  const all = longFiles([])
  const used = new Set(all.map(entryOf))
  return [
    ...all
      .filter(file => entryOf(file) === undefined)
      .map(file => `${relative(root, file)}: no shard runs it; add its folder to .ci/shards.json`),
    // The second of two equal paths gets no file either.
    ...entries
      .filter(entry => !used.has(entry))
      .map(({ shard, path }) => `${path}: the shard ${shard} gets no file by this path; remove it from .ci/shards.json`)
  ]
}

function longFiles(args) {
  const vitest = [join(home, 'node_modules/vitest/vitest.mjs'), 'list', ...args, '--filesOnly', '--mode', 'large']
  const places = ['--root', root, '--config', join(home, 'vitest.config.ts')]
  const json = execFileSync(process.execPath, [...vitest, ...places, '--json'], { cwd: root, encoding: 'utf8' })
  return JSON.parse(json).map(({ file }) => file)
}

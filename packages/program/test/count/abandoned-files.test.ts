import { mkdirSync, rmSync, utimesSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { describeFinding } from '@instar/formats'
import { expect, it } from 'vitest'
import { findAbandonedFiles } from '../../src/count/abandoned-files.js'
import { countFilesAndRows } from '../../src/count/count-files.js'
import { parseCounterOutputLine, toDataInventory } from '../../src/count/counter-output.js'
import { createTree } from '../jobs.js'

/** The text of each file. Undefined deletes the file. */
type Files = Record<string, string | undefined>

const inFolder = (folder: string, text: string | undefined, names = 'key.pem cert.pem config.xml'): Files =>
  Object.fromEntries(names.split(' ').map(name => [`${folder}/${name}`, text && `${text} content of ${name}`]))
const settings = inFolder('.config/node', 'old')

function writeAndCount(root: string, files: Files, modifiedSeconds: number): string[] {
  for (const [name, text] of Object.entries(files)) {
    const path = join(root, name)
    mkdirSync(dirname(path), { recursive: true })
    writeFileSync(path, text ?? '')
    utimesSync(path, modifiedSeconds, modifiedSeconds)
    if (text === undefined) rmSync(path)
  }
  const lines: string[] = []
  const request = {
    folders: [{ name: 'data', path: root }],
    databases: [],
    declared: [],
    searchMs: 60_000,
    foldersMax: 100
  }
  countFilesAndRows(request, line => lines.push(JSON.stringify(line)))
  return lines
}

function listFindings(old: Files, written: Files): string[] {
  const root = createTree()
  const count = (files: Files, modifiedSeconds: number) =>
    toDataInventory(
      writeAndCount(root, files, modifiedSeconds).map(line => parseCounterOutputLine(line)!),
      ['data']
    )
  return findAbandonedFiles(count(old, 1), count(written, 2)).map(describeFinding)
}

it.each<[string, Files, Files]>([
  ['a new identity', {}, inFolder('config', 'new')],
  ['empty settings', {}, inFolder('config', '')],
  ['a new identity in a folder that has other files', { 'config/notes.txt': 'a' }, inFolder('config', 'new')],
  ['a new identity beside an old backup', inFolder('backup', 'older'), inFolder('config', 'new')],
  [
    'a new identity with the same version file',
    { '.config/node/VERSION': '1' },
    { ...inFolder('config', 'new'), 'config/VERSION': '1' }
  ],
  [
    'a new identity although the old log grows',
    {},
    { ...inFolder('config', 'new'), '.config/node/node.log': 'started' }
  ]
])('finds %s', (_, more, written) => {
  expect(listFindings({ ...settings, ...more }, written)).toEqual([
    'data/.config/node: cert.pem, config.xml, key.pem stay behind, and the new release creates them again in data/config'
  ])
})

it.each<[string, Files, Files]>([
  ['a copy', settings, inFolder('config', 'old')],
  [
    'a copied key with converted settings',
    settings,
    { ...inFolder('config', 'new'), ...inFolder('config', 'old', 'key.pem') }
  ],
  [
    'a move that converts each file',
    settings,
    { ...inFolder('config', 'new'), ...inFolder('.config/node', undefined) }
  ],
  ['a second instance beside files that are still written', settings, { ...inFolder('config', 'new'), ...settings }],
  ['a backup', settings, inFolder('backups/first', 'encrypted')],
  ['a cache', settings, inFolder('cache', 'new')],
  ['rotated logs', inFolder('run', 'old', 'a.log b.log'), inFolder('archive', 'new', 'a.log b.log')],
  ['one common name', settings, inFolder('search', 'new', 'config.xml words.txt')],
  ['two names among many', inFolder('app', 'old', 'a b c d e'), inFolder('search', 'new', 'a b')],
  ['a folder for each version', inFolder('ui/1.4/app', 'old'), inFolder('ui/2.0/app', 'new')],
  [
    'a folder for each start',
    { ...inFolder('run-xa', 'old'), ...inFolder('run-qf', 'older') },
    inFolder('run-ub', 'new')
  ],
  ['a second plug-in', inFolder('plugins/mail/etc', 'old'), inFolder('plugins/chat/etc', 'new')],
  ['a new web interface', inFolder('classic', 'old', 'app.js app.css'), inFolder('modern', 'new', 'app.js app.css')],
  [
    'a second LevelDB',
    inFolder('blocks', 'old', 'CURRENT MANIFEST-000002'),
    inFolder('state', 'new', 'CURRENT MANIFEST-000002')
  ],
  [
    'a second PostgreSQL cluster',
    inFolder('main', 'old', 'PG_VERSION pg_hba.conf'),
    inFolder('next', 'new', 'PG_VERSION pg_hba.conf')
  ]
])('passes %s', (_, old, written) => {
  expect(listFindings(old, written)).toEqual([])
})

it('R23: prints no content of a file', () => {
  expect(writeAndCount(createTree(), settings, 1).join()).toMatch(/^(?!.*content).*key\.pem/)
})

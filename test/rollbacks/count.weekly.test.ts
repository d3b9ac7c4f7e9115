// The count of SQLite files and folders with real peers. Each bad release is superseded by the next one, so all meet the same data.

import { readFileSync } from 'node:fs'
import { DatabaseSync } from 'node:sqlite'
import { expect, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'
import { options as imageOptions, sh, startServingPeer, writeShellImage } from '../programs/shell-image.js'
import { cascadingDeleteScript, sqlScript, startForum } from './forum.js'

const options = { ...needs('bubblewrap'), timeout: 400_000 }
const noComments = 'comments: 1,204 rows before, 0 after'
const noUploads = 'data/uploads: 20 files before, 0 after'
const deleteUploads = "fs.rmSync('uploads', { recursive: true, force: true })"

test('each kind of loss stops its release before the switch', options, async () => {
  const { author, peer, toRelease } = await startForum()
  const later = `isSettled = false; setTimeout(() => { ${cascadingDeleteScript}; isSettled = true }, 3000)`
  for (const [script, loss, words = ''] of [
    ["db.close(); fs.rmSync('forum.db'); open('forum.db')", noComments],
    ["db.close(); fs.rmSync('forum.db')", noComments],
    ["open('forum.sqlite')", noComments],
    [cascadingDeleteScript, noComments, ' --health replay:off'],
    [deleteUploads, noUploads],
    [later, noComments, ' --settled /settled']
  ] as const)
    expect(await author.fail(1, toRelease(script) + words), script).toContain(loss)
  expect(await fetchJson(peer, '/comments')).toBe(1204)
})

test('a release may rename and split tables, move files, and purge what each start purges', options, async () => {
  const purge = sqlScript('CREATE TABLE IF NOT EXISTS online (id); DELETE FROM online')
  const { author, toRelease } = await startForum(sqlScript('INSERT INTO online SELECT i FROM n'), purge)
  const script = `${purge}; if (!fs.existsSync('pictures')) { fs.renameSync('uploads', 'pictures'); ${sqlScript(`DELETE FROM sessions;
    ALTER TABLE comments RENAME TO replies;
    CREATE TABLE addresses AS SELECT id, email FROM posts; ALTER TABLE posts DROP COLUMN email`)} }`
  await author.succeed(toRelease(script))
  expect(await author.succeed('status')).toContain('4 tables, 2,508 rows, 20 files')
})

test('a release that creates its keys again in another folder stops, until it declares them', options, async () => {
  const createKeys = (folder: string) => `if (fs.mkdirSync('${folder}', { recursive: true }))
    for (const name of ['key.pem', 'cert.pem']) fs.writeFileSync('${folder}/' + name, crypto.randomUUID())`
  const { author, toRelease } = await startForum(createKeys('.config/forum'))
  const finding =
    'data/.config/forum: cert.pem, key.pem stay behind, and the new release creates them again in data/config'
  expect(await author.fail(1, toRelease(createKeys('config')))).toContain(finding)
  expect(await author.succeed(`${toRelease(createKeys('config'))} --drops data/.config/forum`)).toContain(finding)
})

test('a release that opens another database stops, and an unused database is not claimed', options, async () => {
  const { author, toRelease } = await startForum("open('default.db'); db.close(); open('forum.db')")
  for (const [path, name] of [
    ['default.db', 'data/default.db'],
    ['/tmp/forum.db', '/tmp/forum.db']
  ])
    expect(await author.fail(1, toRelease('', path))).toContain(
      `(data/forum.db: the running release uses this database, but the new release opens ${name} instead)`
    )
  await author.succeed(toRelease('', ':memory:'))
  const status = await author.succeed('status')
  expect(status).toContain('data/forum.db: not counted, because the peer has not seen the new release use it')
  expect(status).not.toContain('2,508 rows')
})

test('large data is counted through its overlay, also after a replay', options, async () => {
  const { author, peer, toRelease } = await startForum(
    "new DatabaseSync('films.db').exec('CREATE TABLE films AS SELECT randomblob(70e6) AS film')"
  )
  await fetchJson(peer, '/')
  expect(await author.fail(1, toRelease(`${cascadingDeleteScript}; ${deleteUploads}`))).toContain(
    `(${noComments}; ${noUploads})`
  )
  await author.succeed(`${toRelease('')} --schedule manual --no-wait`)
  const { versions } = await peer.until('has rehearsed', it => it.versions.some(v => v.version === 3 && v.rehearsed))
  expect(versions.at(-1)?.rehearsed?.diskBytes).toBeLessThan(10e6)
  expect((await peer.control.rehearse(3)).count).toMatchObject({
    counted: { tables: 3, rows: 2508, files: 20 },
    findings: [{ check: 'countInapplicable', subject: 'data/films.db' }],
    losses: []
  })
})

/** Starts an image as the ordinary user. It contains the database /srv/sample.db, which has two notes. */
async function startImage(script: string) {
  const author = await AuthorWorkspace.with({})
  const sample = new DatabaseSync(author.path('sample.db'))
  sample.exec('CREATE TABLE notes (id); INSERT INTO notes VALUES (1), (2)')
  sample.close()
  await writeShellImage(author, 'one', { 'srv/sample.db': { content: readFileSync(author.path('sample.db')) } })
  await author.succeed('network create --no-passphrase --program one.tar')
  const peer = author.network.addPeer('first')
  await startServingPeer(peer)
  expect(await sh(peer, `cd /srv; ${script}`)).toBe('')
  return { author, peer }
}

test('an image cannot leave its database behind, until that file has moved into a volume', imageOptions, async () => {
  const { author, peer } = await startImage(`mkdir -m 700 own; cp sample.db own/notes; chown -R app own sample.db
    echo map > /etc/aliases.db; printf '#!/bin/sh\\nmv /srv/own/notes /data/' > move; printf '#!/bin/sh\\nrm /srv/own/notes' > wipe; chmod +x move wipe`)
  for (const name of ['two', 'three']) await writeShellImage(author, name)
  expect(await author.fail(1, `release two.tar ${quickReleaseOptions}`)).toMatch(
    /\(\w+:\/srv\/own\/notes: a database of [^;]*\)/
  )
  expect(await author.fail(1, `release one.tar ${quickReleaseOptions} --on-upgrade /srv/wipe`)).toContain(
    'notes: 2 rows before'
  )
  await author.succeed(`release one.tar ${quickReleaseOptions} --on-upgrade /srv/move`)
  await author.succeed(`release three.tar ${quickReleaseOptions} --on-upgrade none`)
  expect(await sh(peer, 'cat /name; head -c 6 /data/notes')).toBe('threeSQLite')
})

test('an image cannot replace the database in its volume with one in /tmp', imageOptions, async () => {
  const { author } = await startImage('cp sample.db /data/notes.db')
  const holding = (path: string) => ({ Cmd: ['sh', '-c', `exec /start 3>> ${path}`] })
  await writeShellImage(author, 'two', {}, holding('/data/notes.db'))
  await author.succeed(`release two.tar ${quickReleaseOptions}`)
  expect(await author.succeed('status')).toContain('1 table, 2 rows')
  await writeShellImage(author, 'three', {}, holding('/tmp/notes.db'))
  expect(await author.fail(1, `release three.tar ${quickReleaseOptions}`)).toContain('opens /tmp/notes.db instead')
})

test("a container's private data counts, and half of a first start is no loss", imageOptions, async () => {
  const { author } = await startImage(`mkdir -m 700 /data/own; cp sample.db /data/own; chmod 600 /data/own/*
    head -c 70000000 /dev/urandom > /data/film; chown -R app /data; chmod 700 /data`)
  await writeShellImage(author, 'two', {}, { Cmd: ['sh', '-c', 'rm -r /data/own; exec /start'] })
  expect(await author.fail(1, `release two.tar ${quickReleaseOptions}`)).toContain('(notes: 2 rows before, 0 after)')

  // Without a health check, the first count comes in the middle of this migration.
  const start = '#!/bin/sh\nmv /data/own /tmp; httpd -p 80 -h /www; sleep 6; mv /tmp/own /data; exec sleep 600'
  await writeShellImage(author, 'three', { start }, { Healthcheck: undefined })
  await author.succeed(`release three.tar ${quickReleaseOptions} --start-timeout 10s`)
})

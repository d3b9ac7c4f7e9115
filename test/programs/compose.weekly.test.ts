// A stack from a compose file after kills, rollbacks and restores. Each of its two web servers runs the shell script in each request.

import { readFileSync, writeFileSync } from 'node:fs'
import type { LocalPeer } from '@instar/cli/testing'
import { expect, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { checkProcessState, findDescendantPid } from '../fixtures/processes.js'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'
import { sh, startServingPeer, untilRunsVersion, writeShellImage } from './shell-image.js'

const options = { ...needs('bubblewrap', 'busybox', 'crun', 'pasta', 'docker-compose'), timeout: 600_000 }
const patience = { timeout: 120_000 }

/** The database has no check, and opens its port late. The web server exits if that port is closed. */
const compose = (release: number, volumes: readonly string[], more = '') => `
services:
  web:
    image: ./${release}.tar
    command: [sh, -c, 'wget -qO- db:5432/cgi-bin/sh --post-data=true && exec httpd -f -p 80 -h /www']
    healthcheck: { test: pidof httpd }
    ports: ['80']
    volumes: ${JSON.stringify(volumes)}
    depends_on: [db]
  db:
    image: ./1.tar
    command: [sh, -c, 'sleep 1; exec httpd -f -p 5432 -h /www']
    volumes: ['./db:/data']
${more}`

/** A step gets no second try, so its database needs a check. */
const databaseCheck = `    healthcheck: { test: 'wget -qO- db:5432/cgi-bin/sh --post-data=true' }`

/** The migration adds a row, and then waits, so that the test can kill the peer. It runs at each start. */
const migration = `
  migrate:
    image: ./1.tar
    volumes: ['./db:/data']
    command:
      - sh
      - -c
      - echo migrated >> /data/rows; [ -n "$$INSTAR_REHEARSAL" ] || { echo migrating; sleep 5; }
  report:
    image: ./1.tar
    command: [sleep, '600']
    healthcheck: { test: pidof sleep }
    depends_on: { migrate: { condition: service_completed_successfully } }`

const inDatabase = (script: string) => `wget -qO- db:5432/cgi-bin/sh --post-data='${script}'`
/** This step works only while the database runs. */
const steps = { 'steps/add-row': `#!/bin/sh\n${inDatabase('echo step >> /data/rows')}` }
const write = (peer: LocalPeer, word: string) =>
  sh(peer, `echo ${word} | tee /data/rows /srv/rows; ${inDatabase(`echo ${word} | tee /data/rows /srv/rows`)}`)
/** Returns the image of the web server, and what each server finds in its volume and outside it. */
const look = async (peer: LocalPeer) => {
  const read = 'exec 2> /dev/null; echo $(cat /data/rows || echo -) $(cat /srv/rows || echo -)'
  return sh(peer, `echo "v$(cat /name), web $(${read}), db $(${inDatabase(read)})"`)
}

async function startStack(): Promise<[AuthorWorkspace, LocalPeer]> {
  const author = await AuthorWorkspace.with({ 'compose.yaml': compose(1, ['./uploads:/data']) })
  for (const name of ['1', '2'])
    await writeShellImage(author, name, steps, { Healthcheck: null, StopSignal: 'SIGTERM' })
  await author.succeed('network create --no-passphrase --program compose.yaml')
  const peer = author.network.addPeer('first')
  await startServingPeer(peer)
  await write(peer, 'old')
  return [author, peer]
}

test(
  'a kill undoes the step and the migration of a stack, and a rollback covers all its processes',
  options,
  async () => {
    const [author, peer] = await startStack()
    writeFileSync(author.path('compose.yaml'), compose(2, ['./uploads:/data'], databaseCheck + migration))
    await author.succeed('release compose.yaml --migrations /steps --had none --yes --stable 1h --no-wait')
    await expect.poll(() => readFileSync(author.path('peer-1/log'), 'utf8'), patience).toContain('migrate: migrating')
    const database = (await findDescendantPid(peer.pid!, 'httpd -f -p 5432'))!
    await peer.kill()
    await startServingPeer(peer)
    await untilRunsVersion(peer, 2)
    expect(await checkProcessState(database)).toBe('ended')
    expect(await look(peer)).toBe('v2, web old -, db old step migrated old')

    await write(peer, 'trial')
    await peer.control.rollBack(2)
    await untilRunsVersion(peer, 1)
    expect(await look(peer)).toBe('v1, web old old, db old old')
  }
)

test('a failed migration names the process without a check that it may have needed', options, async () => {
  const [author] = await startStack()
  const queue = "  queue: { image: ./1.tar, command: [sleep, '600'] }"
  writeFileSync(author.path('compose.yaml'), compose(1, ['./uploads:/data'], queue).replace('[db]', '[db, queue]'))
  expect(await author.fail(1, `release compose.yaml --on-upgrade false ${quickReleaseOptions}`)).toContain(
    'The process queue may not have been ready'
  )
})

test('a renamed volume keeps its data, and a backup restores the volumes and roots of a stack', options, async () => {
  const [author, peer] = await startStack()
  const release = (volumes: string[], words = quickReleaseOptions) => {
    writeFileSync(author.path('compose.yaml'), compose(2, volumes))
    return author.succeed(`release compose.yaml ${words}`)
  }
  await author.succeedAsOrdinaryUser('peer backup backup.tar.gz')
  const plan = await release(
    ['./files:/data', './cache:/cache'],
    `${quickReleaseOptions} --volume cache:kept --had files=none --had cache=none`
  )
  expect(plan).toMatch(/no\s+longer\s+sees[^.]*uploads/)
  expect(await look(peer)).toBe('v2, web - -, db old old')
  await write(peer, 'new')
  await release(['./uploads:/data', './cache:/cache'], '--yes --stable 1h --no-wait')
  await untilRunsVersion(peer, 3)
  await sh(peer, 'echo kept > /cache/note')
  expect(await look(peer)).toBe('v2, web old new, db new new')
  await peer.control.rollBack(3)
  await untilRunsVersion(peer, 2)
  expect(await look(peer)).toBe('v2, web new new, db new new')
  expect(await sh(peer, 'cat /cache/note')).toBe('kept')

  await peer.stop()
  await author.succeedAsOrdinaryUser('peer restore backup.tar.gz --yes')
  await startServingPeer(peer)
  expect(await look(peer)).toBe('v1, web old old, db old old')
})

test('a service behind a proxy may migrate for longer than callers can wait', options, async () => {
  const [author, peer] = await startStack()
  writeFileSync(author.path('compose.yaml'), compose(2, ['./uploads:/data']).replace('sleep 1', 'sleep 31'))
  await author.succeed(`release compose.yaml ${quickReleaseOptions}`)
  expect(await look(peer)).toMatch(/^v2, web old -, db old/)
})

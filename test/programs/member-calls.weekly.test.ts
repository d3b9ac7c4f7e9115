import { cp, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import type { LocalPeer } from '@instar/cli/testing'
import { expect, onTestFinished, test } from 'vitest'
import { reserveFreePort } from '../fixtures/free-port.js'
import { createBusyboxLayer, writeImage } from '../fixtures/images.js'
import { needs } from '../fixtures/needs.js'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'
import { findMemberAddress, loadProgramMembers, memberServerSource } from './member-calls.js'

const timeout = 300_000
const patiently = { timeout: 60_000 }
const prices = join(import.meta.dirname, '../../packages/examples/src/prices')

/** Lets each node ask all nodes, over and over. Counts the answers by their text. */
function keepSurveying(peers: readonly LocalPeer[]) {
  const answers = new Map<string, number>()
  const stopping = new AbortController()
  const loops = peers.map(async peer => {
    while (!stopping.signal.aborted) {
      // The pause leaves processor time for the upgrade.
      await pause(50)
      for (const answer of Object.values(
        (await fetchJson(peer, '/survey').catch((thrown: unknown) => [thrown])) as object
      ))
        answers.set(String(answer), (answers.get(String(answer)) ?? 0) + 1)
    }
  })
  const stop = async (): Promise<string[]> => {
    stopping.abort()
    await Promise.all(loops)
    return [...answers.keys()]
  }
  onTestFinished(async () => {
    await stop()
  })
  const count = () => [...answers.values()].reduce((sum, each) => sum + each, 0)
  return { stop, more: () => expect.poll(count, patiently).toBeGreaterThan(count() + 60) }
}

test(
  'three nodes always see 7 dollars while the unit changes, and a release with invalid requests stops at the first',
  { ...needs('python3'), timeout },
  async () => {
    const author = await AuthorWorkspace.with({})
    const peers = await author.start(`--class ${prices}/v1.ts`, 3, '--allow-programs')
    const [first, second, third] = peers as readonly [LocalPeer, LocalPeer, LocalPeer]
    const at = (peer: LocalPeer, line: string) => author.succeed(`${line} --data ${peer.dataDirectory}`)
    const survey = async (peer: LocalPeer) =>
      Object.values((await fetchJson(peer, '/survey')) as Record<string, string>)
    const good = ['7 dollars', '7 dollars', '7 dollars']
    for (const peer of peers) await expect.poll(() => survey(peer), patiently).toEqual(good)
    const listed = await Promise.all(peers.map(loadProgramMembers))
    expect(listed.map(list => list.filter(each => each.isSelf).map(each => each.id))).toEqual(
      peers.map(each => [each.id])
    )

    // Each trial lasts until its operator approves it.
    let load = keepSurveying(peers)
    const terms = '--schedule manual --health min-calls:100000,idle-commit:1h --retire-after 1s --no-wait'
    await author.succeed(`release ${prices}/v2.ts ${quickReleaseOptions} ${terms}`)
    for (const peer of peers) await peer.until('serves both', ({ served }) => served?.[1] === 2)
    const runs = async (peer: LocalPeer, version: number) => {
      await peer.until(`runs ${version}`, ({ running }) => running.version === version)
      await load.more()
    }
    await at(second, 'peer approve 2')
    await runs(second, 2)
    await at(second, 'halt --local 2 --yes')
    await runs(second, 1)
    await at(second, 'resume --local 2')
    await second.until('serves both again', ({ served }) => served?.[1] === 2)
    for (const peer of [first, third]) {
      await at(peer, 'peer approve 2')
      await runs(peer, 2)
    }
    // The first approval of this peer still holds.
    await runs(second, 2)
    for (const peer of peers) await at(peer, 'peer approve 2')
    for (const peer of peers) await peer.until('has retired version 1', ({ served }) => served?.[0] === 2)
    await load.more()
    expect(await load.stop()).toEqual(['7 dollars'])

    // This release answers all its own callers with status 200.
    await cp(join(prices, 'v2'), author.path('bad'), { recursive: true })
    const source = await readFile(author.path('bad/prices.py'), 'utf8')
    await writeFile(author.path('bad/prices.py'), source.replace('}/price"', '}/prices"'))
    load = keepSurveying(peers)
    expect(await author.fail(1, 'release bad --yes --probation 0s --stable 1h')).toMatch(/of its outgoing calls failed/)
    for (const peer of peers) await peer.until('runs version 2', ({ running }) => running.version === 2)
    await load.stop()
    const phases = await Promise.all(
      peers.map(async peer => (await peer.status()).versions.find(each => each.version === 3)?.phase)
    )
    expect(phases.sort()).toEqual(['rolledBack', 'waiting', 'waiting'])

    // An absent member is refused at once, and no address changes with a restart.
    await third.kill()
    const url = `http://${await findMemberAddress(first, third)}/price`
    await expect.poll(async () => (await fetch(url)).status, { timeout: 5000 }).toBe(503)
    expect(await (await fetch(url)).json()).toMatchObject({ code: 'Unreachable', executed: 'no' })
    await third.start()
    for (const peer of peers) await expect.poll(() => survey(peer), patiently).toEqual(good)
    expect(await Promise.all(peers.map(loadProgramMembers))).toEqual(listed)
  }
)

test('a folder gets addresses by naming them, and is the only member in its rehearsal', { timeout }, async () => {
  const author = await AuthorWorkspace.with({ 'app/main.mjs': memberServerSource })
  const command = '-- {node} main.mjs {port} {raw}'
  const [first, second] = await author.start(`--program app --endpoint port:http --endpoint raw:tcp ${command}`, 2)
  expect(await author.fail(2, `release app ${quickReleaseOptions} ${command} {members.other}`)).toContain(
    'no endpoint other is open'
  )
  // Only the first peer upgrades. Its program starts only if it can read itself from the file, also in the rehearsal.
  const check = `if (!JSON.parse((await import('node:fs')).readFileSync(process.argv[4])).some(each => each.isSelf)) process.exit(1)`
  await writeFile(author.path('app/main.mjs'), `${check}\n${memberServerSource}`)
  await author.succeed(`release app ${quickReleaseOptions} --schedule manual --no-wait ${command} {members}`)
  await second!.until('serves version 2', ({ served }) => served?.[1] === 2)
  await author.succeed('peer approve 2')
  await first.until('runs version 2', ({ running }) => running.version === 2)
  expect(await (await fetch(`http://${await findMemberAddress(first, second!)}/`)).json()).toEqual({
    words: [],
    caller: first.id
  })
})

/** A POST takes a moment, and then needs an answer from the program's own address. */
const nested = `
import http from 'node:http'
const [port, own] = process.argv.slice(2)
http.createServer(async (request, response) => {
  if (request.method === 'GET') return response.end('"inner"')
  await new Promise(resolve => setTimeout(resolve, 500))
  response.end(await (await fetch('http://' + own)).text())
}).listen(port, '127.0.0.1')`

test('a request that calls its own member finishes while the program is being replaced', { timeout }, async () => {
  const author = await AuthorWorkspace.with({ 'app/main.mjs': nested })
  const [peer] = await author.start('--program app -- {node} main.mjs {port} {members.self.port}', 1)
  const answers = [await fetchJson(peer, '/', {})]
  const released = new AbortController()
  const releasing = author
    .succeed(`release app ${quickReleaseOptions} --stop-timeout 5s`)
    .finally(() => released.abort())
  while (!released.signal.aborted) answers.push(await fetchJson(peer, '/', {}))
  await releasing
  expect(new Set(answers)).toEqual(new Set(['inner']))
})

test(
  'an image reads the file, and calls a member from its private network',
  { ...needs('busybox', 'bubblewrap', 'pasta'), timeout },
  async () => {
    const author = await AuthorWorkspace.with({})
    const script =
      '#!/bin/sh\nprintf "Content-Type: application/json\\r\\n\\r\\n"\necho "[$(cat $FILE), $(wget -qO- $OWN/inner)]"'
    const layer = {
      'www/inner': '"inner"',
      'www/cgi-bin/outer': script,
      start: '#!/bin/sh\nFILE=$1 OWN=$2 exec httpd -f -h /www'
    }
    await writeImage(author.path('app.tar'), {
      layers: [createBusyboxLayer(), layer],
      config: { ExposedPorts: { '80/tcp': {} } }
    })
    const [peer] = await author.start('--program app.tar -- /start {members} {members.self.port}', 1)
    expect(await fetchJson(peer, '/cgi-bin/outer')).toMatchObject([[{ id: peer.id, isSelf: true }], 'inner'])
  }
)

test('a second listener gives callers without a header another version', { ...needs('python3'), timeout }, async () => {
  const author = await AuthorWorkspace.with({})
  await author.succeed(`network create --no-passphrase --class ${prices}/v1.ts`)
  const [peer, port] = [author.network.addPeer('one'), await reserveFreePort()]
  await peer.start({ words: ['--allow-programs', '--http', '0', '--set', `http.versions.2=${port}`] })
  const second = () => fetch(`http://127.0.0.1:${port}/price`)
  expect([await fetchJson(peer, '/price'), (await second()).status]).toEqual([7, 503])
  await author.succeed(`release ${prices}/v2.ts ${quickReleaseOptions}`)
  expect([await fetchJson(peer, '/price'), await (await second()).json()]).toEqual([7, 700])
})

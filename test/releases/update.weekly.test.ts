// Variants of an update of Instar. `update.slow.test.ts` and `update.long.test.ts` have the main stories.

import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { instarVersion } from '@instar/formats'
import { runInstar } from '@instar/cli/testing'
import { expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'
import {
  buildUpdateArchive,
  fetchStatusByCli,
  laterRelease,
  listReleaseStarts,
  releaseUpdate,
  runInstarAtPeer,
  runSigningCommand,
  selfUpdateOptions,
  setFault,
  startPeersUnderLoad,
  untilReleaseAndPhase,
  updatePollOptions
} from './updates.js'

const next = laterRelease(1)
const timeout = 1_800_000

test('a halt during the trial brings back the previous release, which knows the halt', { timeout }, async () => {
  const { peers, finish } = await startPeersUnderLoad()
  const [a, b, c] = peers
  await releaseUpdate(a, next, '--schedule', 'manual', '--stable', '1h', '--no-wait')
  await untilReleaseAndPhase(c, instarVersion, 2, 'waiting')
  await setFault('rehearsal crashes')
  await runInstarAtPeer(c, 'peer', 'approve', '2')
  await untilReleaseAndPhase(c, instarVersion, 2, "does not start on a copy of the peer's data")
  await setFault('rehearsal converts')
  await runInstarAtPeer(c, 'resume', '--local', '2')
  await untilReleaseAndPhase(c, instarVersion, 2, `writes data that Instar ${instarVersion} cannot read`)
  await setFault('')
  await runInstarAtPeer(c, 'resume', '--local', '2')
  await untilReleaseAndPhase(c, next, 2, 'its trial must last')
  expect((await runInstar(['peer', 'start', '--data', c.dataDirectory])).err).toContain('is in use')

  // Neither `instar peer stop` nor Ctrl-C in a terminal counts as a crash.
  await runInstarAtPeer(c, 'peer', 'stop')
  await c.ended()
  await c.start({ ownGroup: true })
  process.kill(-c.pid!, 'SIGINT')
  await c.ended()
  expect([c.lastEnd?.code, c.output.at(-1)]).toEqual([0, '{"stopped":true}'])
  await c.start()
  await untilReleaseAndPhase(c, next, 2, 'its trial must last')
  expect(await readFile(join(c.dataDirectory, 'release.json'), 'utf8')).toContain(instarVersion)

  // Only the candidate hears the halt.
  await Promise.all([a.stop(), b.stop()])
  await runSigningCommand(c, 'halt', '2', '--reason', 'a test', '--wait', '0s')
  await untilReleaseAndPhase(c, instarVersion, 2, 'halted: version 2 is halted: a test')
  await Promise.all([a.start(), b.start()])
  await runSigningCommand(
    c,
    'release',
    fixtureModule('counter'),
    '--schedule',
    'eager',
    '--stable',
    '0s',
    '--health',
    'off'
  )
  for (const peer of peers) await untilReleaseAndPhase(peer, instarVersion, 3, 'committed')
  await finish()
})

test('a peer that returns three updates late and a newcomer both end on the newest', { timeout }, async () => {
  const { peers, finish } = await startPeersUnderLoad()
  const [a, b, late] = peers
  const [patch, newest] = [laterRelease(1, 1), laterRelease(2)]
  await late.stop()
  for (const [i, release] of [next, patch, newest].entries()) {
    await releaseUpdate(a, release, '--schedule', 'eager', '--no-wait')
    for (const peer of [a, b]) await untilReleaseAndPhase(peer, release, i + 2, 'committed')
  }
  await expect.poll(() => runInstarAtPeer(a, 'peer', 'gc'), updatePollOptions).toBeDefined()
  await runInstarAtPeer(b, 'peer', 'gc')
  // The tests' client of the control API knows only the secret of one start.
  await a.stop()
  await a.start()
  const newcomer = network.addPeer('d')
  await Promise.all([late.start(), newcomer.start({ words: selfUpdateOptions })])
  for (const peer of [late, newcomer]) {
    await untilReleaseAndPhase(peer, newest, 4, 'committed')
    expect((await listReleaseStarts(peer)).filter(each => each.startsWith('candidate'))).toEqual([
      `candidate ${patch}`,
      `candidate ${newest}`
    ])
  }
  await finish()
})

test(
  "a peer that has not opted in runs nothing of the archive, and installs the service's next release",
  { timeout },
  async () => {
    const { peers, finish } = await startPeersUnderLoad()
    const [a, b, c] = peers
    await c.stop()
    await c.start({ words: ['--set', 'selfUpdate=false', '--listen', c.addresses[0]!.replace(/\/p2p.*/, '')] })
    await a.until('sees that', status => status.peers.some(each => each.selfUpdate === undefined))
    expect(await releaseUpdate(a, next)).toMatch(/Not opted in[^]*is committed at 2 of 3 peers/)
    expect(await runInstarAtPeer(a, 'proposal', 'show', '2', await buildUpdateArchive(next))).toMatch(
      /Files of Instar .*: match/
    )
    expect(await runInstarAtPeer(c, 'status', '--check')).toContain(`Instar ${next} is available`)
    await runSigningCommand(
      a,
      'release',
      fixtureModule('counter'),
      '--schedule',
      'eager',
      '--stable',
      '0s',
      '--health',
      'off'
    )
    await untilReleaseAndPhase(c, instarVersion, 3, 'committed')
    expect(await listReleaseStarts(c)).toEqual([])

    // It opts in late.
    await c.stop()
    await c.start({ words: selfUpdateOptions })
    await untilReleaseAndPhase(c, next, 2, 'committed')
    await finish()

    // A backup brings its release along, and a peer that opts out runs the installed release again.
    await runInstarAtPeer(b, 'peer', 'backup', 'b.backup')
    await b.stop()
    await runInstarAtPeer(b, 'peer', 'restore', 'b.backup', '--yes')
    await b.start({ words: ['--label', 'was=restored', '--online-keys', network.keysDirectory] })
    await expect.poll(() => b.output.join(), updatePollOptions).toContain('code that reads these keys')
    expect(await fetchStatusByCli(b)).toMatchObject({ instar: next, labels: { was: 'restored' } })
    await b.stop()
    await b.start({ words: ['--set', 'selfUpdate=false'] })
    expect(await fetchStatusByCli(b)).toMatchObject({ instar: instarVersion })
    expect(await readdir(join(b.dataDirectory, 'launcher'))).not.toContain('current')
  }
)

test("an update of Instar is judged by a program's check through the listener", { timeout }, async () => {
  await createNetwork({ classes: [fixtureModule('diary/program-first')] })
  const peer = network.addPeer('a')
  await peer.start({
    words: [...selfUpdateOptions, '--allow-programs', '--http', '0', '--set', 'http.requireToken=true']
  })
  await peer.until('serves', ({ served }) => served !== undefined)
  await setFault('candidate refuses callers')
  await releaseUpdate(peer, next, '--no-wait')
  await untilReleaseAndPhase(peer, instarVersion, 2, 'failed the check: it answered with status 403')
  await setFault('')
  await runInstarAtPeer(peer, 'resume', '--local', '2')
  await untilReleaseAndPhase(peer, next, 2, 'committed')
})

test(
  'a member without a service takes an update, and a peer that asks runs none of it unanswered',
  { timeout },
  async () => {
    await createNetwork({ classes: [fixtureModule('counter')] })
    const asking = (await network.startPeers(['a'], { words: [...selfUpdateOptions, '--set', 'policy.ask=true'] }))[0]!
    const vendor = (await network.startPeers(['vendor'], { className: 'none', words: selfUpdateOptions }))[0]!
    await vendor.until('has joined', ({ joined }) => joined)
    expect(await releaseUpdate(vendor, next, '--schedule', 'eager')).toMatch(/waits for (consent|approval) at/)
    await untilReleaseAndPhase(vendor, next, 2, 'committed')
    expect(await listReleaseStarts(asking)).toEqual([])
    expect(await runInstarAtPeer(asking, 'peer', 'approve', '2')).toContain('restart once')
    await untilReleaseAndPhase(asking, next, 2, 'committed')
  }
)

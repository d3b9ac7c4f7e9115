// In these tests, a peer returns after missing two versions, and goes from version 1 to version 3 in a single upgrade (§14). This late peer
// learns of the other peers' progress from its neighbours or from an offline bundle. At each step, the test kills the peer, its hosts or
// both. In the end, the late peer must give the same answers as a peer that was never away.

import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { decodeJournal } from '@instar/formats'
import { createLocalNetwork, runInstar, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { listKillsAt, sampleKills, victims } from './kills.js'
import { planFault } from './planned-fault.js'
import { isServing, phaseOf, recoverAsOperator, type StatusCondition } from './recover.js'
import { rehearsalTimeoutMs } from './stage.js'
import { saveDataTemplate } from './template.js'

/**
 * The upgrade steps at which the test kills processes. Version 2 has no steps of its own, because the peer goes straight to version 3.
 * The peer writes `walk` together with `preparing`, and `trial` together with `running`.
 */
const moments = [
  'rehearse@3',
  'preparing@3',
  'switchHost@3',
  'draining@3',
  'stage-transforming',
  'stage-transformed',
  'transforming@3',
  'activating@3',
  'running@3',
  'committed@3'
]
/** The steps that are tested for a peer without neighbours. */
const momentsAlone = ['rehearse@3', 'preparing@3', 'switchHost@3', 'transforming@3', 'running@3', 'committed@3']
const strikeMs = 60_000

const cellsOf = (names: readonly string[]) =>
  sampleKills(names.join(), listKillsAt(names)).map(({ victim, side, moment }) => ({
    word: `${victim}:${side}:${moment}`,
    who: victims[victim]
  }))

const hasArrived: StatusCondition = status =>
  status.running.version === 3 && phaseOf(status, 3) === 'committed' && isServing(status) && status.served?.[0] === 1

const ask = async (peer: LocalPeer, version: number, method: string, ...args: readonly number[]): Promise<unknown> =>
  (await peer.control.call({ method, args: [...args], version, timeoutMs: 20_000 })).result

async function answersOf(peer: LocalPeer): Promise<unknown> {
  const all = async () => [
    await ask(peer, 1, 'lines'),
    await ask(peer, 2, 'entries'),
    await ask(peer, 3, 'entries'),
    await ask(peer, 3, 'size')
  ]
  const before = await all()
  const made = [
    await ask(peer, 1, 'add', 101),
    await ask(peer, 2, 'enter', 102),
    await ask(peer, 3, 'enter', 103),
    await ask(peer, 1, 'add', 104)
  ]
  return { before, made, after: await all() }
}

async function versionsRun(peer: LocalPeer): Promise<number[]> {
  const journal = decodeJournal(await readFile(join(peer.dataDirectory, 'journal')))
  const records = journal.outcome === 'damaged' ? [] : journal.records
  return records.flatMap(({ type, body }) => (type === 'running' ? [(body as { version: number }).version] : []))
}

describe('a peer that is two versions behind', () => {
  let network: LocalNetwork
  let inTime: LocalPeer
  let late: LocalPeer
  let startLate: Awaited<ReturnType<typeof saveDataTemplate>>
  let answers: unknown
  const walked: number[] = []
  let tried = 0

  beforeAll(async () => {
    network = await createLocalNetwork({ classes: [fixtureModule('ledger/v1')] })
    const timing = { introduceGraceMs: 500, lookEveryMs: 500, retryMinMs: 200, retryMaxMs: 1000, upgradeAttemptsMax: 5 }
    ;[inTime, late] = (await network.startPeers(['in time', 'late'], { timing })) as [LocalPeer, LocalPeer]
    for (const peer of [inTime, late]) {
      await peer.until('serves', isServing)
      // A peer that reaches no other member upgrades only with an approval.
      await peer.control.changePolicy({ set: { approve: true } })
      for (let i = 1; i <= 10; i++) await ask(peer, 1, 'add', i)
    }
    startLate = await saveDataTemplate(late)
    for (const version of [2, 3]) {
      await network.upgrade(inTime, { modules: [fixtureModule(`ledger/v${version}`)], stable: '0s', retireAfter: '1h' })
      await inTime.until(
        'has upgraded',
        ({ floor, running }) => running.version === version && floor === version,
        rehearsalTimeoutMs
      )
    }
    answers = await answersOf(inTime)
  })
  afterAll(async () => {
    console.log(
      `late peers: ${tried} of ${cellsOf(moments).length + cellsOf(momentsAlone).length} cells, ${walked.length} passed; ${walked.filter(each => each === 1).length} in one switch`
    )
    await network.stop()
  })

  /** Asserts that the late peer reaches version 3 despite the kill, and then gives the same answers as the peer that was never away. */
  async function seeThrough(where: string, strike: () => Promise<void>): Promise<void> {
    await recoverAsOperator(late, hasArrived, where)
    await strike()
    await recoverAsOperator(late, hasArrived, where)
    expect(await answersOf(late), where).toEqual(answers)
    const run = await versionsRun(late)
    expect([1, 2], `${where}: ${run.join(', ')}`).toContain(run.length)
    walked.push(run.length)
  }

  /** Starts the peer with a planned fault. This fault can kill the peer before it is ready. */
  async function startWith(word: string, open: (options: Parameters<typeof startLate>[0]) => Promise<void>) {
    tried++
    const planted = planFault(late, word)
    await open(planted.options).catch(async (thrown: unknown) => {
      await late.ended()
      if (late.lastEnd?.signal !== 'SIGKILL') throw thrown
    })
    return () => planted.within(strikeMs)
  }

  it('upgrades to both in one switch if no process is killed', async () => {
    await startLate()
    await seeThrough('nothing dies', () => Promise.resolve())
    expect(await versionsRun(late)).toEqual([3])
    walked.pop()
  })

  it.each(cellsOf(moments))('completes the upgrade after a kill of $who: $word', async ({ word }) => {
    await seeThrough(word, await startWith(word, startLate))
  })

  describe('and has only an offline bundle', () => {
    beforeAll(async () => {
      const file = join(network.directory, 'network.tar')
      await instar('network', 'export', file, '--data', inTime.dataDirectory)
      await inTime.stop()
      await startLate()
      await late.stop()
      await instar('network', 'import', file, '--data', late.dataDirectory)
      startLate = await saveDataTemplate(late)
    })

    it('upgrades to both in one switch, because the bundle shows that the others have committed them', async () => {
      await startLate()
      await seeThrough('nothing dies', () => Promise.resolve())
      expect(await versionsRun(late)).toEqual([3])
      walked.pop()
    })

    it.each(cellsOf(momentsAlone))('completes the upgrade after a kill of $who: $word', async ({ word }) => {
      await seeThrough(word, await startWith(word, startLate))
    })
  })
})

async function instar(...words: readonly string[]): Promise<void> {
  const { code, out, err } = await runInstar(words)
  expect(code, `${words.join(' ')}: ${err}${out}`).toBe(0)
}

// These tests kill a peer, its hosts (the processes that run the service) or both with SIGKILL, while clients call the peer. The kills come
// before and after every step of an upgrade or a rollback, and at random times. See also crash-matrix.test.ts, which kills a single peer at
// each step in turn.

import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { hostsOf, killNow } from '../fixtures/processes.js'
import { allOrOne, runsEverything } from '../fixtures/selection.js'
import type { Callers } from '../fixtures/ledger/callers.js'
import { recover, hasUpgraded } from './recover.js'
import { randomOf, seed } from './seed.js'
import { createStage, linesBefore, type Stage } from './stage.js'
import { planFault } from './planned-fault.js'
import { openAndRecover, rollbackModes, windows } from './windows.js'

const victims = { kill: 'the peer', 'kill-hosts': 'its hosts', 'kill-all': 'both' } as const
type Victim = keyof typeof victims
const sides = ['before', 'after'] as const

const randomKills = Number(process.env['INSTAR_KILLS'] ?? '6')
const randomMsMax = 2000
const strikeMs = 60_000
/** If this value is n, only every n-th test case runs. The subset still covers every kill point and every kind of kill. */
const every = Number(process.env['INSTAR_KILLS_EVERY'] ?? '1')

const everyWindow = { ...windows, ...rollbackModes }

describe.each(allOrOne(Object.entries(everyWindow)))('%s:', (name, window) => {
  let stage: Stage
  let tried = 0
  let passed = 0
  beforeAll(async () => {
    stage = await createStage(window)
  })
  afterAll(async () => {
    console.log(`${name}: ${tried} of ${cells.length + randomKills} cells tried, ${passed} passed, seed ${seed}`)
    await stage.stop()
  })

  /** Asserts that the peer recovers from the kill: its upgrade continues, and every acknowledged line exists exactly once. */
  async function seeThrough(callers: Callers, where: string, strike: Promise<void>, victim: Victim): Promise<void> {
    const { peer } = stage
    // The test awaits the kill below. Until then, ignore a rejection of that promise, which could mask an earlier failure.
    strike.catch(() => undefined)
    const load = callers.start(peer, 2)
    try {
      await openAndRecover(stage, window, where)
      await strike
      await recover(peer, window.closed, where)
    } finally {
      await load.stop()
    }
    if (window.back === 'copy') {
      // Rolling back to a copy of the old state loses all lines that were acknowledged during the trial.
      const gone = await callers.checkRolledBack(peer, linesBefore, where)
      expect(gone, `${where}: what only the trial knew`).toBeGreaterThanOrEqual(linesBefore)
    }
    await callers.check(peer, where)
    // If the kill ended all processes while the peer rolled back, also check that it can still upgrade.
    if (window.from === 'trial' && victim === 'kill-all') {
      await peer.control.resume(2)
      await recover(peer, hasUpgraded, where)
      await callers.check(peer, where)
    }
    expect(callers.acknowledged).toBeGreaterThanOrEqual(linesBefore)
  }

  const cells = window.moments.flatMap(moment =>
    sides
      .filter(side => side === 'before' || !moment.startsWith('stage-'))
      .flatMap(side =>
        (Object.keys(victims) as Victim[]).map(victim => ({ moment, side, victim, who: victims[victim] }))
      )
  )
  const chosen = allOrOne(
    cells.filter((_, i) => (i + Math.floor(i / 3)) % every === 0),
    ({ moment, victim }) => moment === 'running@2' && victim === 'kill-all'
  )
  it.each(chosen)('$who killed $side $moment', async ({ moment, side, victim }) => {
    tried++
    const word = `${victim}:${side}:${moment}`
    const planted = planFault(stage.peer, word)
    // The planned kill may already happen during this restart, as soon as the peer serves calls.
    const callers = await stage.reset(planted.options)
    await seeThrough(callers, `${name}, ${word}`, planted.within(strikeMs), victim)
    passed++
  })

  it.runIf(runsEverything).each(Array.from({ length: randomKills }, (_, i) => i + 1))(
    `a kill at a random moment, seed ${seed}: %i`,
    async n => {
      tried++
      const random = randomOf(`${name} ${n}`)
      const callers = await stage.reset()
      const { peer } = stage
      const victim = (Object.keys(victims) as Victim[])[Math.floor(random() * 3)]!
      const afterMs = Math.floor(random() * randomMsMax)
      const strike = async (): Promise<void> => {
        await new Promise(resolve => setTimeout(resolve, afterMs))
        const hosts = await hostsOf(peer.pid!)
        if (victim !== 'kill') killNow(hosts)
        if (victim !== 'kill-hosts') await peer.kill()
      }
      await seeThrough(
        callers,
        `${name}, ${victims[victim]} killed after ${afterMs} ms, seed ${seed}`,
        strike(),
        victim
      )
      passed++
    }
  )
})

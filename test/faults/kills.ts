// These tests kill a peer, its hosts or both with SIGKILL, while clients call the peer. The kills come before and after every step of an
// upgrade or a rollback, and at random times. See also crash-matrix.ts, which kills a single peer at each step in turn.

import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { createSeededRandom, isSampledRun, sampleCases, seed } from '../draw.js'
import type { LedgerCallers } from '../fixtures/ledger/callers.js'
import { killNow, listHostPids } from '../fixtures/processes.js'
import { planFault } from './planned-fault.js'
import { hasUpgraded, recoverAsOperator } from './recover.js'
import { serviceOf } from './services.js'
import { createPeerFixture, type PeerFixture, setupLineCount } from './stage.js'
import { type FaultWindow, runWindowAndRecover } from './windows.js'

export const victims = { kill: 'the peer', 'kill-hosts': 'its hosts', 'kill-all': 'both' } as const
type Victim = keyof typeof victims
const sides = ['before', 'after'] as const

const randomMsMax = 2000
const killTimeoutMs = 60_000

/** A kill before or after a step of the upgrade. */
interface Kill {
  readonly moment: string
  readonly side: (typeof sides)[number]
  readonly victim: Victim
}

/** Lists a kill of each target (the peer, its hosts, or both) before and after each of these steps. */
export function listKillsAt(moments: readonly string[]): Kill[] {
  return moments.flatMap(moment =>
    sides
      .filter(side => side === 'before' || !moment.startsWith('stage-'))
      .flatMap(side => (Object.keys(victims) as Victim[]).map(victim => ({ moment, side, victim })))
  )
}

/** Returns the kills that this run tests. A sample covers every target of a kill, and both `before` and `after`. */
export function sampleKills(name: string, kills: readonly Kill[]): readonly Kill[] {
  return sampleCases(
    `kills in ${name}`,
    kills,
    each => each.victim,
    each => each.side
  )
}

/** Declares the tests of all kills in one part of an upgrade. */
export function describeAllKills(name: string, window: FaultWindow): void {
  const hasVictim = ({ moment, victim }: Kill) => victim !== 'kill-hosts' || window.alone?.includes(moment) !== true
  const kills = sampleKills(name, listKillsAt(window.moments).filter(hasVictim))
  describeKills(name, window, kills, Number(process.env['INSTAR_KILLS'] ?? (isSampledRun ? 1 : 6)))
}

/** Declares a test for each of these kills in one part of an upgrade, and for some kills at random times. */
export function describeKills(name: string, window: FaultWindow, kills: readonly Kill[], randomKills = 0): void {
  describe(`${name}:`, () => {
    let stage: PeerFixture
    let tried = 0
    let passed = 0
    beforeAll(async () => {
      stage = await createPeerFixture(window)
    })
    afterAll(async () => {
      console.log(`${name}: ${tried} of ${kills.length + randomKills} cells tried, ${passed} passed, seed ${seed}`)
      await stage.stop()
    })

    /** Asserts that the peer recovers from the kill: its upgrade continues, and every acknowledged line exists exactly once. */
    async function seeThrough(
      callers: LedgerCallers,
      where: string,
      strike: Promise<void>,
      victim: Victim
    ): Promise<void> {
      const { peer } = stage
      // The test awaits the kill below. Until then, ignore a rejection of that promise, which could mask an earlier failure.
      strike.catch(() => undefined)
      const load = callers.start(peer, 2)
      try {
        const recoverySteps = await runWindowAndRecover(stage, window, where)
        await strike
        const all = [...recoverySteps, ...(await recoverAsOperator(peer, window.closed, where))]
        // The ledger has a kept volume, so its operator must decide whether interrupted steps run again (R25).
        const unexpected = all.filter(each => !each.includes('another attempt repeats the steps'))
        if (serviceOf(window.module).hasFiles)
          expect(unexpected.join(), `${where}: needs no person: ${all.join()}`).not.toContain('resume of')
      } finally {
        await load.stop()
      }
      if (window.back === 'copy') {
        // Rolling back to a copy of the old state loses all lines that were acknowledged during the trial.
        const gone = await callers.checkRolledBack(peer, setupLineCount, where)
        expect(gone, `${where}: what only the trial knew`).toBeGreaterThanOrEqual(setupLineCount)
      }
      await callers.check(peer, where)
      // If the kill ended all processes while the peer rolled back, also check that it can still upgrade.
      if (window.from === 'trial' && victim === 'kill-all') {
        await peer.control.resume(2)
        await recoverAsOperator(peer, hasUpgraded, where)
        await callers.check(peer, where)
      }
      expect(callers.acknowledged).toBeGreaterThanOrEqual(setupLineCount)
    }

    it.each(kills.map(each => ({ ...each, who: victims[each.victim] })))(
      '$who killed $side $moment',
      async ({ moment, side, victim }) => {
        tried++
        const word = `${victim}:${side}:${moment}`
        const planted = planFault(stage.peer, word)
        // The planned kill may already happen during this restart, as soon as the peer serves calls.
        const callers = await stage.reset(planted.options)
        await seeThrough(callers, `${name}, ${word}`, planted.within(killTimeoutMs), victim)
        passed++
      }
    )

    it.each(Array.from({ length: randomKills }, (_, i) => i + 1))(
      `a kill at a random moment, seed ${seed}: %i`,
      async n => {
        tried++
        const random = createSeededRandom(`${name} ${n}`)
        const callers = await stage.reset()
        const { peer } = stage
        const victim = (Object.keys(victims) as Victim[])[Math.floor(random() * 3)]!
        const afterMs = Math.floor(random() * randomMsMax)
        const strike = async (): Promise<void> => {
          await new Promise(resolve => setTimeout(resolve, afterMs))
          const hosts = await listHostPids(peer.pid!)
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
}

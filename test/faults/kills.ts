// These tests kill a peer, its hosts (the processes that run the service) or both with SIGKILL, while clients call the peer. The kills come
// before and after every step of an upgrade or a rollback, and at random times. See also crash-matrix.ts, which kills a single peer at
// each step in turn.

import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { draw, isDrawn, randomOf, seed } from '../draw.js'
import type { Callers } from '../fixtures/ledger/callers.js'
import { hostsOf, killNow } from '../fixtures/processes.js'
import { planFault } from './planned-fault.js'
import { recover, hasUpgraded } from './recover.js'
import { serviceOf } from './services.js'
import { createStage, linesBefore, type Stage } from './stage.js'
import { openAndRecover, type Window } from './windows.js'

export const victims = { kill: 'the peer', 'kill-hosts': 'its hosts', 'kill-all': 'both' } as const
type Victim = keyof typeof victims
const sides = ['before', 'after'] as const

const randomMsMax = 2000
const strikeMs = 60_000

/** A kill before or after a step of the upgrade. */
interface Kill {
  readonly moment: string
  readonly side: (typeof sides)[number]
  readonly victim: Victim
}

/** Lists a kill of each target (the peer, its hosts, or both) before and after each of these steps. */
export function killsAt(moments: readonly string[]): Kill[] {
  return moments.flatMap(moment =>
    sides
      .filter(side => side === 'before' || !moment.startsWith('stage-'))
      .flatMap(side => (Object.keys(victims) as Victim[]).map(victim => ({ moment, side, victim })))
  )
}

/** Returns the kills that this run tests. A sample covers every target of a kill, and both `before` and `after`. */
export function drawKills(name: string, kills: readonly Kill[]): readonly Kill[] {
  return draw(
    `kills in ${name}`,
    kills,
    each => each.victim,
    each => each.side
  )
}

/** Declares the tests of all kills in one part of an upgrade. */
export function describeAllKills(name: string, window: Window): void {
  const hasVictim = ({ moment, victim }: Kill) => victim !== 'kill-hosts' || window.alone?.includes(moment) !== true
  const cells = drawKills(name, killsAt(window.moments).filter(hasVictim))
  describeKills(name, window, cells, Number(process.env['INSTAR_KILLS'] ?? (isDrawn ? 1 : 6)))
}

/** Declares a test for each of these kills in one part of an upgrade, and for some kills at random times. */
export function describeKills(name: string, window: Window, cells: readonly Kill[], randomKills = 0): void {
  describe(`${name}:`, () => {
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
        const took = await openAndRecover(stage, window, where)
        await strike
        const all = [...took, ...(await recover(peer, window.closed, where))]
        if (serviceOf(window.module).hasFiles)
          expect(all.join(), `${where}: needs no person: ${all.join()}`).not.toContain('resume of')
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

    it.each(cells.map(each => ({ ...each, who: victims[each.victim] })))(
      '$who killed $side $moment',
      async ({ moment, side, victim }) => {
        tried++
        const word = `${victim}:${side}:${moment}`
        const planted = planFault(stage.peer, word)
        // The planned kill may already happen during this restart, as soon as the peer serves calls.
        const callers = await stage.reset(planted.options)
        await seeThrough(callers, `${name}, ${word}`, planted.within(strikeMs), victim)
        passed++
      }
    )

    it.each(Array.from({ length: randomKills }, (_, i) => i + 1))(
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
}

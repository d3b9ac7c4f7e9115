import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { propertyRuns } from '../../../test/property-budget.js'
import {
  type AnnouncedProcessInfo,
  type DuplicateDetectionState,
  handleDuplicatePeerAnnouncement,
  isReadOnlyDuplicatePeer,
  markAsChosenByOperator
} from '../src/index.js'
import { omitUndefined } from '../src/primitives/defined.js'

type Place = 0 | 1
const idOf = (n: number): string => n.toString(16).padStart(16, '0')
const run = (n: number): DuplicateDetectionState => ({ id: idOf(n), chosen: 0, chosenHeard: 0, standing: 'alone' })

/** Two processes that run with copies of the same data directory. From time to time, each receives the other's newest announcement. */
class Copies {
  readonly runs: [DuplicateDetectionState, DuplicateDetectionState]
  readonly #startedMs: [number, number]

  constructor(ids: readonly [number, number], startedMs: [number, number]) {
    this.#startedMs = startedMs
    this.runs = [run(ids[0]), run(ids[1])]
  }

  restart(i: Place, id: number, atMs: number): void {
    this.runs[i] = run(id)
    this.#startedMs[i] = atMs
  }

  hears(i: Place): void {
    const { id, chosen, other, ...from } = this.runs[i === 0 ? 1 : 0]
    const startedMs = this.#startedMs[i === 0 ? 1 : 0]
    const announced: AnnouncedProcessInfo = {
      id,
      startedMs,
      chosen,
      refusesCommands: isReadOnlyDuplicatePeer(from),
      ...omitUndefined({ other })
    }
    this.runs[i] = handleDuplicatePeerAnnouncement(this.runs[i], announced, this.#startedMs[i])
  }

  settle(): readonly string[] {
    for (let times = 0; times < 3; times++) for (const i of [0, 1] as const) this.hears(i)
    return this.runs.map(({ standing }) => standing)
  }
}

describe('two running copies of one peer', () => {
  it('find out which copy started later and suspend it, whatever the order of their announcements', async () => {
    const ids = fc.tuple(fc.nat(1000), fc.nat(1000)).filter(([a, b]) => a !== b)
    const heard = fc.array(fc.constantFrom<Place>(0, 1), { maxLength: 6 })
    await fc.assert(
      fc.property(ids, fc.nat(3), heard, (ids, laterMs, heard) => {
        const copies = new Copies(ids, [5, 5 + laterMs])
        for (const i of heard) {
          copies.hears(i)
          expect(copies.runs.filter(isReadOnlyDuplicatePeer).length).toBeLessThan(2)
        }
        const isFirst = laterMs > 0 || ids[0] < ids[1]
        expect(copies.settle()).toEqual(isFirst ? ['first', 'second'] : ['second', 'first'])
      }),
      { numRuns: propertyRuns(200) }
    )
  })

  it("obey the operator's choice of one copy, and also a later choice of the other copy", () => {
    for (const choices of [[0, 1] as const, [1, 0] as const]) {
      const copies = new Copies([1, 2], [0, 60_000])
      copies.settle()
      for (const choice of choices) {
        copies.runs[choice] = markAsChosenByOperator(copies.runs[choice])
        expect(copies.settle()).toEqual(choice === 0 ? ['alone', 'dismissed'] : ['dismissed', 'alone'])
      }
    }
  })

  it('still agree on which copy is first if that copy restarts before the operator has chosen', () => {
    const copies = new Copies([1, 2], [0, 60_000])
    copies.settle()
    copies.restart(0, 3, 90_000)
    expect(copies.settle()).toEqual(['first', 'second'])
  })
})

it('a peer that was restored from a backup is not suspended by its own old announcement', () => {
  const past: AnnouncedProcessInfo = { id: idOf(9), startedMs: 1, chosen: 3, refusesCommands: false, other: idOf(8) }
  expect(handleDuplicatePeerAnnouncement(run(1), past, 5000).standing).toBe('alone')
})

import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { computeFaultTolerance, smallestFaultTolerantQuorum } from '../src/metadata/fault-tolerance.js'
import { listUnresolvedForks } from '../src/index.js'
import {
  applyDocuments,
  buildRootWithSigners,
  createTestNetwork,
  nextDescriptor,
  signersByRole,
  signTargets
} from './network-kit.js'
import { signDocument } from '../src/authoring/document-bodies.js'

/**
 * Checks by brute force whether two conflicting documents can both reach the threshold. Each honest key holder signs at most one document,
 * and each dishonest holder signs both.
 */
function canSignTwo(keys: number, threshold: number, dishonest: number): boolean {
  const honest = keys - dishonest
  for (let first = 0; first <= honest; first++)
    for (let second = 0; first + second <= honest; second++)
      if (Math.min(first, second) + dishonest >= threshold) return true
  return false
}

const quorum = fc
  .integer({ min: 1, max: 16 })
  .chain(keys => fc.record({ keys: fc.constant(keys), threshold: fc.integer({ min: 1, max: keys }) }))

describe('the fault tolerance of a threshold', () => {
  it('is the highest number of dishonest key holders who can neither get two conflicting documents signed nor block the others', async () => {
    await fc.assert(
      fc.property(quorum, ({ keys, threshold }) => {
        const withstands = (dishonest: number) =>
          !canSignTwo(keys, threshold, dishonest) && keys - dishonest >= threshold
        const { dishonest, absent } = computeFaultTolerance('targets', { keys, threshold })
        expect(dishonest).toBe(Math.max(0, [...Array(keys + 1).keys()].findLastIndex(withstands)))
        expect(computeFaultTolerance('root', { keys, threshold })).toEqual({ dishonest, absent })
        expect(keys - absent).toBe(threshold)
      })
    )
  })

  it('is one dishonest holder for 3 of 4 keys, and none for 2 of 3, 3 of 3 and 3 of 5', () => {
    const dishonest = (threshold: number, keys: number) =>
      computeFaultTolerance('targets', { keys, threshold }).dishonest
    expect([dishonest(3, 4), dishonest(2, 3), dishonest(3, 3), dishonest(3, 5), dishonest(5, 7)]).toEqual([
      1, 0, 0, 0, 2
    ])
  })

  it('is one less than the threshold for halt and admission', () => {
    for (const role of ['halt', 'admission'] as const) {
      expect(computeFaultTolerance(role, { keys: 3, threshold: 1 })).toEqual({ dishonest: 0, absent: 2 })
      expect(computeFaultTolerance(role, { keys: 3, threshold: 2 })).toEqual({ dishonest: 1, absent: 1 })
    }
  })

  it('is one dishonest holder for the recommended threshold, and none for a lower one', () => {
    for (let keys = 1; keys <= 16; keys++) {
      const { keys: enough, threshold } = smallestFaultTolerantQuorum(keys)
      expect(computeFaultTolerance('root', { keys: enough, threshold }).dishonest).toBeGreaterThanOrEqual(1)
      expect(computeFaultTolerance('root', { keys: enough, threshold: threshold - 1 }).dishonest).toBe(0)
    }
  })
})

/** One key holder signs both conflicting documents. The other holders are split as evenly as possible between the two documents. */
async function twoBodies(keys: number, threshold: number) {
  const network = await createTestNetwork({ root: keys, targets: keys }, undefined, {
    root: threshold,
    targets: threshold
  })
  const { root, targets } = signersByRole(network)
  const sides = <T>([bad, ...honest]: readonly T[]) =>
    [0, 1].map(side => [bad!, ...honest.filter((_, i) => i % 2 === side)])
  return { network, root: sides(root), targets: sides(targets) }
}

describe('one dishonest holder', () => {
  it('with a threshold of 2 of 3 can fork a version, and with 3 of 4 cannot', async () => {
    for (const [keys, threshold, forks] of [
      [3, 2, 1],
      [4, 3, 0]
    ] as const) {
      const { network, targets } = await twoBodies(keys, threshold)
      const bodies = targets.map((signers, i) =>
        signTargets(2, [network.created.descriptor, nextDescriptor(network.state, `side ${i}`)], signers)
      )
      expect(listUnresolvedForks(applyDocuments(network.state, await Promise.all(bodies)))).toHaveLength(forks)
    }
  })

  it('with a threshold of 2 of 3 can split the network with two roots, and with 3 of 4 cannot', async () => {
    for (const [keys, threshold, roots] of [
      [3, 2, 2],
      [4, 3, 1]
    ] as const) {
      const { network, root } = await twoBodies(keys, threshold)
      const bodies = root.map((signers, i) =>
        signDocument(buildRootWithSigners(2, signersByRole(network), { root: threshold, targets: i + 1 }), signers)
      )
      const [one, other] = await Promise.all(bodies)
      // Simulate two halves of a network that receive the conflicting roots in opposite order. Each half keeps the first valid root.
      const halves = [applyDocuments(network.state, [one!, other!]), applyDocuments(network.state, [other!, one!])]
      expect(new Set(halves.map(each => each.roots.at(-1)?.bodyHash)).size).toBe(roots)
    }
  })
})

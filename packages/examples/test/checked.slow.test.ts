import type { SimulationDefinition, UpgradeDefinition } from '@instar/simulator-runtime'
import { checkUpgrade, describeReport } from '@instar/check'
import { describe, expect, it } from 'vitest'
import { createSeededRandom } from '../../../test/draw.js'
import { budget, propertyRuns } from '../../../test/property-budget.js'
import { keyValueV1, keyValueV2, keyValueV3, keyValueV4 } from '../src/index.js'
import keyValueV2Specification from '../src/key-value/v2.specification.js'
import keyValueV3Specification from '../src/key-value/v3.specification.js'
import keyValueV4Specification from '../src/key-value/v4.specification.js'
import { examples } from './checked-examples.js'

/** The main CI job uses a fixed seed, so that its result depends only on the commit. */
const seed = budget(1, Math.floor(createSeededRandom('upgrade check')() * 2 ** 31))

describe('upgrade check finds no mistake in', () => {
  it.each(Object.entries(examples))('%s', async (_, example) => {
    const report = await checkUpgrade({
      ...example,
      seed,
      budget: { histories: propertyRuns(4, 200) }
    })
    expect(report.passed, describeReport(report)).toBe(true)
    expect(report.unspecified).toEqual([])
  })
})

/** Returns a broken upgrade, in which one shadow method does nothing. */
function without(upgrade: UpgradeDefinition, side: 'past' | 'future', shadow: string): UpgradeDefinition {
  const simulation = upgrade[side] as SimulationDefinition
  const implementation = class extends (simulation.implementation as new (ctx: object) => object) {}
  Object.defineProperty(implementation.prototype, shadow, { value: () => [] })
  return { ...upgrade, [side]: { ...simulation, implementation: implementation as never } }
}

describe('upgrade check detects, in the key-value store,', () => {
  const mistakes = [
    ['that version 2 misses a write of version 1', [keyValueV1, without(keyValueV2, 'future', '$put')], /v1\.put/],
    [
      'that expired values are swept at one version only',
      [keyValueV2.to, without(keyValueV3, 'past', '$sweep')],
      /sweep/
    ],
    [
      'that a conflict is resolved at one version only',
      [keyValueV3.to, without(keyValueV4, 'future', '$resolve')],
      /resolve/
    ]
  ] as const
  it.each(mistakes.slice(0, budget(1, Infinity)))('%s', async (_, versions, naming) => {
    const specifications = [keyValueV2Specification, keyValueV3Specification, keyValueV4Specification]
    const [from] = versions
    const specification = specifications.find(each => each.from === from.contract)
    const report = await checkUpgrade({ versions, specifications: [specification], seed: 4 })
    expect(report.failure?.transcript, describeReport(report)).toMatch(naming)
  })
})

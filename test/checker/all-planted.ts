import { faultyReleases } from '../../packages/check/test/collections/releases.js'
import type { Mistake } from '../../packages/check/test/corpus/mistake.js'
import { faultyUpgrades } from '../../packages/check/test/derived/upgrades.js'
import { erasingServices } from '../../packages/check/test/derived/write-backs.js'
import { faultyHandwritten } from '../../packages/check/test/handwritten/upgrades.js'
import { faultyLogins } from '../../packages/check/test/history/logins.js'
import type { PlantedMistake } from '../../packages/check/test/replay/planted-mistake.js'
import { faultyExamples } from '../../packages/examples/test/checked-examples.js'

type Mistakes = Readonly<Record<string, PlantedMistake>>

const erasures: Mistakes = Object.fromEntries(
  Object.entries(erasingServices).map(([name, checked]) => [name, { ...checked, kind: 'erasure', histories: 5 }])
)

/** The planted mistakes outside the corpus, by group and name. */
export const plantedMistakes = {
  collections: faultyReleases,
  derived: faultyUpgrades,
  erasures,
  examples: faultyExamples,
  handwritten: faultyHandwritten,
  logins: faultyLogins
} satisfies Record<string, Mistakes>

export function toPlantedMistake({ wrong, found }: Mistake): PlantedMistake {
  return { ...wrong, kind: found.kind, transcript: found.naming }
}

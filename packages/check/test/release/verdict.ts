import { rm } from 'node:fs/promises'
import type { ClassDefinition, UpgradeDefinition } from '@instar/simulator-runtime'
import { createScratchFolder } from '../../src/check-upgrade.js'
import { releaseHistoryCount } from '../../src/release/check-release.js'
import {
  prepareRelease,
  runReleaseCheck,
  type ReleaseTerms,
  type ReleaseVerdict
} from '../../src/release/release-checker.js'

type Definition = ClassDefinition | UpgradeDefinition

/** The default export of a bundle. A function stands for a module with variables, which each load resets. */
export type Loadable = Definition | (() => Definition)

/** Checks a release in this process, with the terms that `instar release` would choose unless `given` overrides them. */
export async function judgeRelease(
  running: Loadable,
  released: Loadable,
  given: Partial<ReleaseTerms> = {},
  specifications: Parameters<typeof prepareRelease>[1] = [],
  { seed = 1, histories = releaseHistoryCount } = {}
): Promise<ReleaseVerdict> {
  const load = (each: Loadable) => (typeof each === 'function' ? each() : each)
  const next = load(released)
  const terms = {
    sharesState: next.instar === 'class',
    compatible: next.instar === 'upgrade' && next.from === next.to.contract,
    rollsBackData: true,
    drops: (next.instar === 'upgrade' ? next.drops : undefined) ?? [],
    losesInRollback: false,
    ...given
  }
  const folder = createScratchFolder()
  let verdict: ReleaseVerdict = { histories: 0 }
  await runReleaseCheck({
    load: async () => prepareRelease([load(running), load(released)], specifications, terms),
    terms,
    seed,
    histories,
    searchMs: Infinity,
    folder,
    onVerdict: each => (verdict = each)
  }).finally(() => rm(folder, { recursive: true }))
  return verdict
}

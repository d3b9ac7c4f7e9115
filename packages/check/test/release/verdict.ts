import { rm } from 'node:fs/promises'
import type { ClassDefinition, UpgradeDefinition } from '@instar/simulator-runtime'
import { vi } from 'vitest'
import { createScratchFolder } from '../../src/check-upgrade.js'
import { HistoryGenerator } from '../../src/history/generate.js'
import {
  prepareRelease,
  runReleaseCheck,
  type ReleaseTerms,
  type ReleaseVerdict
} from '../../src/release/release-checker.js'
import { toTestHistory, type WrittenHistory } from '../replay/written-history.js'

type Definition = ClassDefinition | UpgradeDefinition

/** The default export of a bundle. A function stands for a module with variables, which each load resets. */
export type Loadable = Definition | (() => Definition)

/**
 * Checks a release in this process, with the terms that `instar release` would choose unless `given` overrides them. Unless `shrinks` is
 * set, the check ends at the first confirmed fault, which saves time.
 */
export async function judgeRelease(
  running: Loadable,
  released: Loadable,
  given: Partial<ReleaseTerms> = {},
  specifications: Parameters<typeof prepareRelease>[1] = [],
  {
    seed = 1,
    histories,
    shrinks = false,
    skipsDatabase = false
  }: { seed?: number; histories?: number; shrinks?: boolean; skipsDatabase?: boolean } = {}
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
  const found = new Error('the check has found a fault')
  let verdict: ReleaseVerdict = { histories: 0, planned: 0 }
  try {
    await runReleaseCheck({
      load: async () => prepareRelease([load(running), load(released)], specifications, terms),
      terms,
      seed,
      histories,
      skipsDatabase,
      folder,
      onVerdict(each) {
        verdict = each
        if (each.fault !== undefined && !shrinks) throw found
      }
    })
  } catch (error) {
    if (error !== found) throw error
  } finally {
    await rm(folder, { recursive: true })
  }
  return verdict
}

/** Like {@link judgeRelease}, with one given history instead of generated ones. The check appends an upgrade and a rollback to it. */
export async function replayRelease(
  history: WrittenHistory,
  running: Loadable,
  released: Loadable,
  given: Partial<ReleaseTerms> = {}
): Promise<ReleaseVerdict> {
  // The check creates its own generator, so a test cannot pass in a fake.
  const spies = (['generateShortHistory', 'generateTourOrShortHistory'] as const).map(method =>
    vi.spyOn(HistoryGenerator.prototype, method).mockResolvedValue(toTestHistory(history))
  )
  try {
    return await judgeRelease(running, released, given, [], { histories: 1 })
  } finally {
    for (const spy of spies) spy.mockRestore()
  }
}

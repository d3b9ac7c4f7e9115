import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type * as localNetwork from '@instar/cli/testing'
import {
  type BaselineComparisonInput,
  type BenchmarkMeasurement,
  compareWithBaselines
} from './measurement/measurement.js'

/** A built clone of Instar, with its functions that start peers and run commands. */
export type InstarBuild = typeof localNetwork & {
  readonly clone: string
  readonly fixture: (name: string) => string
}

export const thisRepositoryRoot = join(import.meta.dirname, '../../..')
const otherBuild = 'other build'

/** Returns the label for results that were measured in another checkout of Instar (`--against`). */
export function labelAsOtherBuild(subject: string): string {
  return `${subject} (${otherBuild})`
}

/**
 * Divides the results of each benchmark subject by the results of the same subject in the other build of Instar (`--against`). Leaves out
 * subjects that exist in only one build.
 */
export function compareWithOtherBuild({
  samples,
  caseOf = name => name,
  ...rest
}: BaselineComparisonInput): BenchmarkMeasurement[] {
  return [...samples].flatMap(([name, own]) => {
    const other = samples.get(labelAsOtherBuild(name))
    if (other === undefined) return []
    const pair = new Map([[name, own]]).set(otherBuild, other)
    return compareWithBaselines({ ...rest, samples: pair, baselines: [otherBuild], caseOf }).filter(
      each => each.baseline !== null
    )
  })
}

/** Loads the built code of a clone of Instar, by default of this clone. */
export async function loadInstarBuild(clone = thisRepositoryRoot): Promise<InstarBuild> {
  const fixture = (name: string): string => join(clone, `packages/bench/dist/fixtures/${name}.js`)
  // Up to Instar 0.5.0, the local network is a package of its own.
  const isSeparate = existsSync(join(clone, 'packages/local-network/package.json'))
  const file = isSeparate ? 'local-network/dist/index.js' : 'cli/dist/testing.js'
  const exports = await importFromClone<typeof localNetwork>(clone, file)
  return { ...exports, clone, fixture }
}

/** Returns the benchmark subjects to compare: one for this build of Instar, and one for the clone that `--against` names, if any. */
export async function loadBuildsToCompare(
  name: string,
  against?: string
): Promise<{ name: string; build: InstarBuild }[]> {
  const own = { name, build: await loadInstarBuild() }
  return against === undefined ? [own] : [own, { name: labelAsOtherBuild(name), build: await loadInstarBuild(against) }]
}

/** Imports a built module of another clone of Instar. @param file the path of the module below `packages` */
export async function importFromClone<Module>(clone: string, file: string): Promise<Module> {
  return (await import(pathToFileURL(join(clone, 'packages', file)).href)) as Module
}

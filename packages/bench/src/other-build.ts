import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type * as localNetwork from '@instar/local-network'
import { compare, type Compared, type Measurement } from './measurement/measurement.js'

/** A built clone of Instar, with its functions that start peers and run commands. */
export type Build = typeof localNetwork & {
  readonly clone: string
  readonly fixture: (name: string) => string
}

export const ownClone = join(import.meta.dirname, '../../..')
const otherBuild = 'other build'

/** Returns the label for results that were measured in another checkout of Instar (`--against`). */
export function ofOtherBuild(subject: string): string {
  return `${subject} (${otherBuild})`
}

/** Divides the results of each subject by those of the same subject in the other build. Leaves out subjects that only one build has. */
export function compareWithOtherBuild({ samples, caseOf = name => name, ...rest }: Compared): Measurement[] {
  return [...samples].flatMap(([name, own]) => {
    const other = samples.get(ofOtherBuild(name))
    if (other === undefined) return []
    const pair = new Map([[name, own]]).set(otherBuild, other)
    return compare({ ...rest, samples: pair, baselines: [otherBuild], caseOf }).filter(each => each.baseline !== null)
  })
}

/** Loads the built code of a clone of Instar, by default of this clone. */
export async function buildOf(clone = ownClone): Promise<Build> {
  const fixture = (name: string): string => join(clone, `packages/bench/dist/fixtures/${name}.js`)
  return { ...(await importFrom<typeof localNetwork>(clone, 'local-network/dist/index.js')), clone, fixture }
}

/** Returns the benchmark subjects to compare: one for this build of Instar, and one for the clone that `--against` names, if any. */
export async function inEachBuild(name: string, against?: string): Promise<{ name: string; build: Build }[]> {
  const own = { name, build: await buildOf() }
  return against === undefined ? [own] : [own, { name: ofOtherBuild(name), build: await buildOf(against) }]
}

/** Imports a built module of another clone of Instar. @param file the path of the module below `packages` */
export async function importFrom<Module>(clone: string, file: string): Promise<Module> {
  return (await import(pathToFileURL(join(clone, 'packages', file)).href)) as Module
}

import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { compare, type Compared, type Measurement } from './measurement/measurement.js'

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

/** Imports a built module of another clone of Instar. @param file the path of the module below `packages` */
export async function importFrom<Module>(clone: string, file: string): Promise<Module> {
  return (await import(pathToFileURL(join(clone, 'packages', file)).href)) as Module
}

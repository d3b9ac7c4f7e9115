import { join } from 'node:path'
import { pathToFileURL } from 'node:url'

/** Returns the label for results that were measured in another checkout of Instar (`--against`). */
export function ofOtherBuild(subject: string): string {
  return `${subject} (other build)`
}

/** Imports a built module of another clone of Instar. @param file the path of the module below `packages` */
export async function importFrom<Module>(clone: string, file: string): Promise<Module> {
  return (await import(pathToFileURL(join(clone, 'packages', file)).href)) as Module
}

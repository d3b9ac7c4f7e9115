import { canRun } from '../descriptor/runtime.js'
import { supersederOf, type VersionEntry, type VersionLog } from './version-log.js'

/** Whether a release of Instar is too old for a version (§16). No release can run a version of which it has only the outline. */
export function needsNewerInstar({ descriptor }: VersionEntry, release: string): boolean {
  return descriptor.outlineOf !== undefined || !canRun(descriptor.runtime, release)
}

/** Returns the first version above `running` at which a peer must stop, because its release of Instar is too old. */
export function firstTooNew(log: VersionLog, running: number, release: string): VersionEntry | undefined {
  return log.slice(running).find(each => needsNewerInstar(each, release) && !supersederOf(log, each.version))
}

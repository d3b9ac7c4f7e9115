import { canRun } from '../descriptor/runtime.js'
import { type VersionEntry, type VersionLog, upgradePathOf, entryOf } from './version-log.js'
import { stableChannel } from '../descriptor/channel-name.js'

/** Whether a release of Instar is too old for a version (§16). No release can run a version of which it has only the outline. */
export function needsNewerInstar({ descriptor }: VersionEntry, release: string): boolean {
  return descriptor.outlineOf !== undefined || !canRun(descriptor.runtime, release)
}

/** Returns the first version on its upgrade path at which a peer must stop, because its release of Instar is too old. */
export function firstTooNew(
  log: VersionLog,
  running: number,
  release: string,
  channel = stableChannel
): VersionEntry | undefined {
  return upgradePathOf(log, channel, running)
    .map(version => entryOf(log, version))
    .find(each => needsNewerInstar(each, release))
}

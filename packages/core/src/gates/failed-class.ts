import { comparePhases } from '../lifecycle/phase.js'
import type { Now } from '../lifecycle/input.js'
import type { PeerState } from '../lifecycle/state.js'
import { countPeers, stoppingClasses } from '../roster/count.js'
import { announcedProgress, phaseAt } from '../roster/entry.js'
import type { SortedList } from '../roster/sorted-list.js'
import { byId } from '../roster/tally.js'
import { upgradeAt } from '../version-log/version-log.js'

/**
 * Looks for another class that cannot load a version at all, and returns its failed peers. Their failures may be local, but this peer's new
 * code would still find no peer of that class that answers its calls. Only trusted peers count, on both sides.
 */
export function failedClass(state: PeerState, version: number, now: Now): SortedList<string> | undefined {
  const resumedMonoMs = state.resumedHere.get(version)?.monoMs ?? -Infinity
  const failed = stoppingClasses(state, now, {
    name: 'not introduced',
    version,
    parameter: resumedMonoMs,
    keyOf: ({ entry, announcement, isVouched, isOwnClass, objectsAs, objectsIn }) =>
      isVouched &&
      !isOwnClass &&
      announcedProgress(announcement, version)?.phase === 'introduceFailed' &&
      (entry.troubleMonoMs.get(version) ?? Infinity) > resumedMonoMs &&
      objectsAs !== undefined &&
      upgradeAt(state.log, objectsAs, version) !== undefined
        ? objectsIn
        : undefined,
    listing: byId
  }).filter(([, peers]) => peers.length > 1)
  if (failed.length === 0) return undefined
  const introduced = countPeers(state, now, {
    name: 'introduced',
    version,
    keyOf({ announcement, committed, isVouched, objectsIn }) {
      const phase = phaseAt(announcement, version, committed) ?? 'known'
      const hasLoaded = comparePhases(phase, 'probation') >= 0 && comparePhases(phase, 'retired') <= 0
      return isVouched && hasLoaded ? objectsIn : undefined
    },
    listing: byId
  })
  return failed.find(([key]) => !introduced.has(key))?.[1]
}

import { comparePhases } from '../lifecycle/phase.js'
import type { Now } from '../lifecycle/input.js'
import type { PeerState } from '../lifecycle/state.js'
import { countPeers, stoppingClasses } from '../roster/count.js'
import { announcedProgress, phaseAt } from '../roster/entry.js'
import type { SortedList } from '../roster/sorted-list.js'
import { byId } from '../roster/tally.js'
import { supersederOf, upgradeAt } from '../version-log/version-log.js'

/**
 * Looks for another class that cannot load a version at all, and returns its failed peers. They may have failed at an earlier version, and
 * their failures may be local. But this peer's new code would still find no peer of that class that answers its calls. Only trusted peers
 * count, on both sides.
 */
export function failedClass(state: PeerState, version: number, now: Now): SortedList<string> | undefined {
  // A signed resume makes the failed peers try again, so it is no reason to go on without them.
  const resumed = state.resumedHere.get(version)
  const resumedMonoMs = resumed?.isByOperator === true ? resumed.monoMs : -Infinity
  const failed = stoppingClasses(state, now, {
    name: 'not introduced',
    version,
    parameter: resumedMonoMs,
    keyOf: ({ entry, announcement, isReachable, isVouched, isOwnClass, objectsAs, objectsIn }) =>
      isVouched &&
      !isOwnClass &&
      objectsAs !== undefined &&
      announcement.versions.some(
        each =>
          announcedProgress(announcement, each.version)?.phase === 'introduceFailed' &&
          // A class that was switched off after a failure must not block all later versions.
          (isReachable ? each.version <= version : each.version === version) &&
          (supersederOf(state.log, each.version) ?? Infinity) > version &&
          (entry.troubleMonoMs.get(each.version) ?? Infinity) > resumedMonoMs &&
          upgradeAt(state.log, objectsAs, each.version) !== undefined
      )
        ? objectsIn
        : undefined,
    listing: byId
  }).filter(([, peers]) => peers.length > 1)
  if (failed.length === 0) return undefined
  const introduced = countPeers(state, now, {
    name: 'introduced',
    version,
    keyOf({ announcement, committed, isReachable, isVouched, objectsIn }) {
      const phase = phaseAt(announcement, version, committed) ?? 'known'
      const hasLoaded = comparePhases(phase, 'introduced') >= 0 && comparePhases(phase, 'retired') <= 0
      const isOnProbation = announcement.versions.some(each => each.phase === 'probation' && each.version <= version)
      // Some classes serve a version only after their upgrade. If the gate waited for that, two such classes could block each other.
      return isVouched && isReachable && hasLoaded && !isOnProbation ? objectsIn : undefined
    },
    listing: byId
  })
  return failed.find(([key]) => !introduced.has(key))?.[1]
}

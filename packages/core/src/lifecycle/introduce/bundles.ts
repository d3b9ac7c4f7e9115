import { bundlesOfUpgrade, type ClassUpgrade } from '../../descriptor/descriptor.js'
import { functionsOf, type Schedule } from '../../descriptor/schedule.js'
import { backoffMs } from '../../config.js'
import { bundlesToRun, currentAndPendingUpgrades } from '../../hosting/programs.js'
import { neededReleases } from '../../hosting/releases.js'
import type { LoadOutcome } from '../../state/input.js'
import type { BundleState, PeerState } from '../../state/state.js'
import { unattempted, nextEffectId, wakeAtMono, type Turn } from '../../state/turn.js'
import { memberFurthestBehind } from '../../roster/entry.js'
import { haltOrForkOf } from '../../state/stop.js'
import { classesAt, supersederOf, channelsOfLog, hasChannels, newestOf } from '../../version-log/version-log.js'

/** Fetches a bundle if it is missing, and retries after failures. */
export function ensureBundle(turn: Turn, bundle: string): BundleState {
  const { state, now } = turn
  const known = state.bundles.get(bundle) ?? { status: 'wanted', ...unattempted, cause: undefined }
  state.bundles.set(bundle, known)
  if (known.status !== 'wanted') return known
  if (now.monoMs < known.retryMonoMs) {
    wakeAtMono(turn, known.retryMonoMs)
    return known
  }
  known.status = 'fetching'
  known.effect = nextEffectId(turn)
  turn.effects.push({ effect: 'fetchBundle', id: known.effect, bundle })
  return known
}

/** Fetches the bundles that this peer needs to run a class upgrade. Returns the first one that is still missing. */
export function ensureClass(turn: Turn, upgrade: ClassUpgrade): BundleState | undefined {
  return bundlesToRun(turn.state, upgrade)
    .map(bundle => ensureBundle(turn, bundle))
    .find(each => each.status !== 'ready')
}

/** Fetches the missing bundles of the custom scheduling functions in a schedule. */
export function ensureFunctions(turn: Turn, { strategy }: Schedule): readonly BundleState[] {
  return functionsOf(strategy).map(({ bundle }) => ensureBundle(turn, bundle))
}

/**
 * Fetches the code for all platforms, if this peer is an archive or a member without a service. The code then stays available after the
 * author's peer has left.
 */
export function fillArchive(turn: Turn): void {
  if (!turn.state.config.archive && !turn.state.isWithoutService) return
  for (const bundle of neededReleases(turn.state)) ensureBundle(turn, bundle)
  for (const { upgrade } of currentAndPendingUpgrades(turn.state))
    for (const bundle of bundlesOfUpgrade(upgrade)) ensureBundle(turn, bundle)
  const { log } = turn.state
  for (const channel of hasChannels(log) ? channelsOfLog(log) : [])
    for (const upgrade of classesAt(log, newestOf(log, channel) ?? 1).values())
      for (const bundle of bundlesOfUpgrade(upgrade)) ensureBundle(turn, bundle)
  if (turn.state.isWithoutService)
    for (const bundle of upgradesOfMembers(turn.state).flatMap(bundlesOfUpgrade)) ensureBundle(turn, bundle)
}

/** Returns the class upgrades that any member runs or has yet to install. Older ones are omitted, because no peer may have their code any more. */
function upgradesOfMembers(state: PeerState): readonly ClassUpgrade[] {
  const { log } = state
  const lowest = Math.min(memberFurthestBehind(state)?.announcement.floor ?? Infinity, log.length)
  const later = log
    .slice(lowest)
    .filter(({ version }) => supersederOf(log, version) === undefined && haltOrForkOf(state, version) === undefined)
  return [...classesAt(log, lowest).values(), ...later.flatMap(each => each.descriptor.classes)]
}

export function fetched(turn: Turn, bundle: BundleState, outcome: LoadOutcome): void {
  bundle.effect = undefined
  if (outcome.ok) {
    bundle.status = 'ready'
    bundle.cause = undefined
    bundle.attempt = 0
    return
  }
  bundle.status = 'wanted'
  bundle.cause = outcome.cause
  bundle.attempt++
  // A stalled fetch is retried without a delay. It has already waited, and should get the bundle soon after it becomes available.
  const pauseMs = outcome.isStalled === true ? 0 : backoffMs(turn.state.config.timing, bundle.attempt)
  bundle.retryMonoMs = turn.now.monoMs + pauseMs
}

import {
  classesAtVersion,
  type ClassUpgrade,
  computeBackoffMs,
  embedReasonInSentence,
  findSupersedingVersion,
  hasChannels,
  listMessageConverterBundles,
  listReleasedChannels,
  listSchedulingFunctions,
  listUpgradeBundles,
  newestVersionInChannel,
  type Schedule
} from '@instar/formats'
import { isOffline } from '../../gates/schedule-gate.js'
import { currentAndPendingUpgrades, listRequiredBundles } from '../../hosting/programs.js'
import { listNeededInstarBundles } from '../../hosting/instar-releases.js'
import type { LoadOutcome } from '../../state/input.js'
import type { BundleDownloadState, PeerState } from '../../state/state.js'
import { allocateEffectId, initialRetryState, type StepContext, wakeAtMonotonicTime } from '../../state/step-context.js'
import { findMemberFurthestBehind } from '../../roster/entry.js'
import { findHaltOrFork, findReasonNotToLoadCode } from '../../state/stop.js'
import type { Now } from '../../now.js'
import type { Wait } from '../../state/wait.js'

/** Fetches a bundle if it is missing, and retries after failures. */
export function ensureBundle(context: StepContext, bundle: string): BundleDownloadState {
  const { state, now } = context
  const known = state.bundles.get(bundle) ?? { status: 'wanted', ...initialRetryState, cause: undefined }
  state.bundles.set(bundle, known)
  if (known.status !== 'wanted') return known
  if (now.monoMs < known.retryMonoMs) {
    wakeAtMonotonicTime(context, known.retryMonoMs)
    return known
  }
  known.status = 'fetching'
  known.effect = allocateEffectId(context)
  context.effects.push({ effect: 'fetchBundle', id: known.effect, bundle })
  return known
}

/** Fetches the bundles that this peer needs to run a class upgrade. */
export function ensureClassBundles(context: StepContext, upgrade: ClassUpgrade): void {
  for (const bundle of listRequiredBundles(context.state, upgrade)) ensureBundle(context, bundle)
}

/** Returns those of the bundles that this peer does not have yet. */
export function selectMissingBundles({ bundles }: Readonly<PeerState>, ids: readonly string[]): string[] {
  return ids.filter(id => bundles.get(id)?.status !== 'ready')
}

/** Returns the wait until the peer has these bundles. `noun` names them in the reason. */
export function findDownloadWait(state: PeerState, ids: readonly string[], now: Now, noun: string): Wait | undefined {
  const [first] = selectMissingBundles(state, ids)
  if (first === undefined) return undefined
  const { cause } = state.bundles.get(first) ?? {}
  const reason =
    cause && embedReasonInSentence(cause, clause => `its ${noun} could not be fetched: ${clause}; trying other peers`)
  return { code: classifyDownloadWait(state, ids, now), reason: reason ?? `its ${noun} is being fetched` }
}

/** Returns the code of a wait for these bundles. The wait needs a person once a download has stalled. */
export function classifyDownloadWait(state: PeerState, ids: readonly string[], now: Now): 'download' | 'fetching' {
  return ids.some(id => isDownloadStalled(state, id, now)) ? 'download' : 'fetching'
}

/**
 * A download is aborted after 20 seconds without data. So an attempt that has run for longer than this limit must be receiving data, and is
 * not stalled.
 */
const stalledDownloadMs = 25_000

/** Whether a download has failed repeatedly, and receives no data. */
export function isDownloadStalled({ bundles }: PeerState, bundle: string, now: Now): boolean {
  const { attempt = 0, retryMonoMs = 0 } = bundles.get(bundle) ?? {}
  return attempt > 1 && now.monoMs < retryMonoMs + stalledDownloadMs
}

/** Fetches the missing bundles of the custom scheduling functions in a schedule. */
export function ensureScheduleBundles(context: StepContext, { strategy }: Schedule): readonly BundleDownloadState[] {
  return listSchedulingFunctions(strategy).map(({ bundle }) => ensureBundle(context, bundle))
}

/**
 * Fetches the bundles of all platforms for other peers, so that the code stays available after the author's peer has left. Only two kinds
 * of peer do this: a peer that is configured as an archive, and a member without a service.
 */
export function prefetchBundlesForOtherPeers(context: StepContext): void {
  if (!context.state.config.archive && !context.state.isWithoutService) return
  for (const bundle of listNeededInstarBundles(context.state)) ensureBundle(context, bundle)
  for (const { upgrade } of currentAndPendingUpgrades(context.state))
    for (const bundle of listUpgradeBundles(upgrade)) ensureBundle(context, bundle)
  const { log } = context.state
  for (const channel of hasChannels(log) ? listReleasedChannels(log) : [])
    for (const upgrade of classesAtVersion(log, newestVersionInChannel(log, channel) ?? 1).values())
      for (const bundle of listUpgradeBundles(upgrade)) ensureBundle(context, bundle)
  if (context.state.isWithoutService)
    for (const bundle of listUpgradesInUse(context.state).flatMap(listUpgradeBundles)) ensureBundle(context, bundle)
}

/** Fetches the code that converts the messages of topics. Even a new peer needs all of it, because its program may sync entries of any age. */
export function prefetchMessageConverters(context: StepContext): void {
  for (const { version, bundle } of listMessageConverterBundles(context.state.log))
    if (findReasonNotToLoadCode(context.state, version) === undefined) ensureBundle(context, bundle)
}

/**
 * Returns the class upgrades that any member runs or has yet to install. Older upgrades are omitted, because their code may no longer exist
 * at any peer.
 */
function listUpgradesInUse(state: PeerState): readonly ClassUpgrade[] {
  const { log } = state
  const lowest = Math.min(findMemberFurthestBehind(state)?.announcement.floor ?? Infinity, log.length)
  const later = log
    .slice(lowest)
    .filter(
      ({ version }) =>
        findSupersedingVersion(log, version) === undefined && findHaltOrFork(state, version) === undefined
    )
  return [...classesAtVersion(log, lowest).values(), ...later.flatMap(each => each.descriptor.classes)]
}

export function recordFetchOutcome(context: StepContext, bundle: BundleDownloadState, outcome: LoadOutcome): void {
  bundle.effect = undefined
  if (outcome.ok) {
    bundle.status = 'ready'
    bundle.cause = undefined
    bundle.attempt = bundle.misses = 0
    return
  }
  bundle.status = 'wanted'
  bundle.cause = outcome.cause
  bundle.attempt++
  if (!isOffline(context.state, context.now)) bundle.misses = (bundle.misses ?? 0) + 1
  // Retry a stalled fetch without a delay. The stall itself has already taken time, and the peer should get the bundle soon after it
  // becomes available.
  const delayMs = outcome.isStalled === true ? 0 : computeBackoffMs(context.state.config.timing, bundle.attempt)
  bundle.retryMonoMs = context.now.monoMs + delayMs
}

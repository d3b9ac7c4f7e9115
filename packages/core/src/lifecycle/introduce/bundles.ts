import { filesOfProgram } from '../../descriptor/program.js'
import type { ClassUpgrade } from '../../descriptor/descriptor.js'
import { functionsOf, type Schedule } from '../../descriptor/schedule.js'
import { backoffMs } from '../../config.js'
import { bundlesToRun, currentAndPendingUpgrades } from '../../hosting/programs.js'
import { neededReleases } from '../../hosting/releases.js'
import type { LoadOutcome } from '../../state/input.js'
import type { BundleState } from '../../state/state.js'
import { nextEffectId, wakeAtMono, type Turn } from '../../state/turn.js'

/** Fetches a bundle if it is missing, and retries after failures. */
export function ensureBundle(turn: Turn, bundle: string): BundleState {
  const { state, now } = turn
  const known = state.bundles.get(bundle) ?? {
    status: 'wanted',
    effect: undefined,
    attempt: 0,
    retryMonoMs: 0,
    cause: undefined
  }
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
  return bundlesToRun(turn.state.config, upgrade)
    .map(bundle => ensureBundle(turn, bundle))
    .find(each => each.status !== 'ready')
}

/** Fetches the missing bundles of the custom scheduling functions in a schedule. */
export function ensureFunctions(turn: Turn, { strategy }: Schedule): readonly BundleState[] {
  return functionsOf(strategy).map(({ bundle }) => ensureBundle(turn, bundle))
}

/** If this peer is an archive, fetches the files of programs and of Instar for all platforms, so that they outlive the author's peer. */
export function fillArchive(turn: Turn): void {
  if (!turn.state.config.archive) return
  for (const bundle of neededReleases(turn.state)) ensureBundle(turn, bundle)
  for (const { upgrade } of currentAndPendingUpgrades(turn.state))
    for (const { bundle } of filesOfProgram(upgrade.program)) ensureBundle(turn, bundle)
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
  // A stalled fetch has already waited, and must notice soon when the bundle appears.
  const pauseMs = outcome.isStalled === true ? 0 : backoffMs(turn.state.config.timing, bundle.attempt)
  bundle.retryMonoMs = turn.now.monoMs + pauseMs
}

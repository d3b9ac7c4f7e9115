import { neededBundles, type NeededBundles } from './needed.js'
import type { Now } from '../../now.js'
import { retainedStates } from './old-states.js'
import { hasJoined, type PeerState } from '../../state/state.js'
import { nextEffectId, type Turn } from '../../state/turn.js'

/** The bundles and states that a clean-up would keep now. */
export interface Staying {
  readonly bundles: NeededBundles
  /** The generation numbers of the old states to keep, or `all` if the host has not listed its old states yet. */
  readonly states: readonly number[] | 'all'
}

/** Returns what a clean-up would keep now, so that a command can show a preview. */
export function previewCleanUp(state: Readonly<PeerState>, now: Now): Staying {
  const states = state.oldStates === undefined ? 'all' : retainedStates(state, now.wallMs).map(each => each.generation)
  return { bundles: neededBundles(state, now), states }
}

/** Returns in words why no clean-up is possible now, or undefined if it is possible. */
export function whyNotCleaned(state: Readonly<PeerState>): string | undefined {
  if (!hasJoined(state)) return 'this peer has not joined its network yet'
  // Do not clean up during a host switch. The switch builds a new state that is not recorded yet, so the clean-up would delete it.
  return state.host.switching === undefined ? undefined : 'its host process is being replaced'
}

/** Removes bundles and old states that nothing needs. This happens regularly, and when the operator asks for it. */
export function cleanUp(turn: Turn): void {
  const { state, now } = turn
  const { clean } = state
  if (clean.effect !== undefined || whyNotCleaned(state) !== undefined) return
  if (!clean.isAsked && now.monoMs < clean.dueMonoMs) return
  const { isAsked } = clean
  const stays = previewCleanUp(state, now)
  const { bundles } = stays.bundles
  clean.effect = nextEffectId(turn)
  clean.isAsked = false
  // Forget the removed bundles. If a later step needs such a bundle, the peer checks the disk and fetches the bundle if necessary.
  if (bundles !== 'all')
    for (const [bundle, { status }] of state.bundles)
      if (status === 'ready' && !bundles.has(bundle)) state.bundles.delete(bundle)
  turn.effects.push({
    effect: 'clean',
    id: clean.effect,
    bundles: bundles === 'all' ? bundles : [...bundles].sort(),
    states: stays.states,
    isAsked
  })
}

export function cleaned({ state, now }: Turn, id: number): void {
  if (state.clean.effect !== id) return
  state.clean.effect = undefined
  state.clean.dueMonoMs = now.monoMs + state.config.timing.cleanEveryMs
}

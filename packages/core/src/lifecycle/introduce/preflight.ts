import { traitsOf } from '../../traits.js'
import { canRunOn, type ClassUpgrade, type Needs } from '../../descriptor/descriptor.js'
import { durationWords, sizeWords } from '../../words.js'
import { codeOfPlan, type HostPlan } from '../../host-plan/host-plan.js'
import { entryOf, needsNewerInstar, upgradeAt } from '../../version-log/version-log.js'
import { ensureBundle } from './bundles.js'
import { backoffMs } from '../../config.js'
import { bundlesOf, planOf } from '../../hosting/goal.js'
import { refusalOf } from '../../hosting/programs.js'
import { committedRelease } from '../../hosting/releases.js'
import { rollbackTargetOf } from '../../state/history.js'
import type { Lack, MachineFacts, PreflightStep } from '../../state/host-state.js'
import { findFullRehearsal } from './rehearse-state.js'
import type { PeerState, VersionProgress } from '../../state/state.js'
import { nextEffectId, wakeAtMono, type Turn } from '../../state/turn.js'

// The peer checks the machine's resources before it fetches, introduces or upgrades to a version. If resources are short, the peer waits
// and reports the shortage. It repeats the check with backoff, so it notices freed disk space without a restart.

/**
 * The result of a check of the machine. `clear`: there are enough resources for the step. `asked`: the measurement has not finished yet.
 */
export type Preflight = 'clear' | 'asked' | { readonly lacks: string }

const factsFreshMs = 5_000

/** The disk space that is needed besides the new state: for the journal, a bundle, and the temporary files of the database. */
const spareDiskBytes = 8 * 1024 * 1024

/** The memory that one more host process needs with an empty state. */
const hostMemoryBytes = 64 * 1024 * 1024

/** Checks whether this machine has enough resources for the next step of a version, and records what is missing. */
export function preflight(turn: Turn, progress: VersionProgress, step: PreflightStep): Preflight {
  const answer = judge(turn, progress, step)
  // A passed check clears a recorded resource shortage only if the shortage blocked this same step.
  if (answer === 'clear' && progress.lack?.step === step) progress.lack = undefined
  return answer
}

/** Keeps a recorded resource shortage up to date while the version waits for another reason. */
export function recheckLack(turn: Turn, progress: VersionProgress, step: PreflightStep): void {
  if (progress.lack?.step === step) preflight(turn, progress, step)
}

function judge(turn: Turn, progress: VersionProgress, step: PreflightStep): Preflight {
  const { state, now } = turn
  const { version } = progress
  // If the installed Instar release is too old, skip the resource check. The operator must update Instar and restart the peer (§16). A
  // release on trial does not count, because the peer may roll it back.
  const [entry, release] = [entryOf(state.log, version), committedRelease(state)]
  if (needsNewerInstar(entry, release))
    return { lacks: `it needs Instar ${entry.descriptor.runtime}, and this peer runs ${release}: update Instar here` }
  const upgrade = state.lineage === undefined ? undefined : upgradeAt(state.log, state.lineage, version)
  const refusal = upgrade && refusalOf(state, version)
  if (refusal !== undefined) return { lacks: refusal }
  if (upgrade === undefined || !asksMachine(upgrade, step)) return 'clear'
  const { facts, measuredMonoMs } = state.machine
  const lookAtMono = measuredMonoMs + pauseMs(state, progress.lack)
  if (facts === undefined || now.monoMs >= lookAtMono) {
    measure(turn, version, step)
    return progress.lack === undefined ? 'asked' : { lacks: progress.lack.words }
  }
  const lacking = [...lacksOf(facts, upgrade, step, state, progress), ...lostBundles(turn, version, step)]
  if (lacking.length === 0) return 'clear'
  const lacks = `this machine cannot run it now: ${lacking.join('; ')}; it is checked again within ${durationWords(state.config.timing.lookEveryMs)}`
  if (progress.lack?.measuredMonoMs !== measuredMonoMs)
    progress.lack = { words: lacks, times: (progress.lack?.times ?? 0) + 1, step, measuredMonoMs }
  wakeAtMono(turn, measuredMonoMs + pauseMs(state, progress.lack))
  return { lacks }
}

/**
 * Whether the machine must be checked before this step. A download needs a check only if the upgrade restricts the platform or the Node
 * release.
 */
function asksMachine({ needs }: ClassUpgrade, step: PreflightStep): boolean {
  return step !== 'fetch' || needs?.platforms !== undefined || needs?.node !== undefined
}

/** Returns how long a resource measurement stays valid. The period grows with each consecutive check that finds a shortage. */
function pauseMs({ config: { timing } }: PeerState, lack: Lack | undefined): number {
  return lack === undefined ? factsFreshMs : Math.min(backoffMs(timing, lack.times), timing.lookEveryMs)
}

/** Measures the machine if the last measurement is older than `ageMsMax`. Returns whether there is any measurement yet. */
export function maybeMeasureMachine(turn: Turn, version: number, ageMsMax: number): boolean {
  const { facts, measuredMonoMs } = turn.state.machine
  if (facts === undefined || turn.now.monoMs - measuredMonoMs > ageMsMax) measure(turn, version, 'fetch')
  return facts !== undefined
}

function measure(turn: Turn, version: number, step: PreflightStep): void {
  const { machine } = turn.state
  if (machine.measuring !== undefined) return
  machine.measuring = nextEffectId(turn)
  turn.effects.push({
    effect: 'preflight',
    id: machine.measuring,
    version,
    code: step === 'upgrade' ? codeOfPlan(planToCome(turn.state, version)) : []
  })
}

export function measured({ state, now }: Turn, facts: MachineFacts): void {
  state.machine = { measuring: undefined, facts, measuredMonoMs: now.monoMs }
}

function lacksOf(
  facts: MachineFacts,
  upgrade: ClassUpgrade,
  step: PreflightStep,
  state: PeerState,
  progress: VersionProgress
): string[] {
  const needs: Needs = upgrade.needs ?? {}
  const lacks: string[] = []
  if (needs.platforms !== undefined && !needs.platforms.includes(facts.platform))
    lacks.push(`it runs on ${needs.platforms.join(', ')}, and this is ${facts.platform}`)
  if (needs.node !== undefined && !canRunOn(facts.node, needs.node))
    lacks.push(`it needs Node ${needs.node}, and this is ${facts.node}`)
  if (step === 'fetch') return lacks
  if (facts.isInstarReplaced === true) lacks.push('Instar was updated or moved, so restart this peer')
  const diskBytes = diskNeed(facts, upgrade, step, state, progress)
  if (facts.freeDiskBytes !== undefined && facts.freeDiskBytes < diskBytes)
    lacks.push(`its disk has ${sizeWords(facts.freeDiskBytes)} free, but it needs ${sizeWords(diskBytes)}`)
  const memoryBytes = memoryNeed(upgrade)
  if (facts.freeMemoryBytes !== undefined && facts.freeMemoryBytes < memoryBytes)
    lacks.push(`it has ${sizeWords(facts.freeMemoryBytes)} of memory free, but it needs ${sizeWords(memoryBytes)}`)
  return lacks
}

/**
 * Returns the free disk space that a step needs: the size of the new state plus a margin, or the author's requirement if that is higher.
 * The rehearsal measures the size of the new state. Without a rehearsal, the size of the current state is used. An upgrade through several
 * versions can need space for two new states.
 */
function diskNeed(
  facts: MachineFacts,
  upgrade: ClassUpgrade,
  step: Exclude<PreflightStep, 'fetch'>,
  state: PeerState,
  progress: VersionProgress
): number {
  if (!buildsState(upgrade, step)) return spareDiskBytes
  // A snapshot shares files with earlier snapshots, and checks the free disk space itself.
  const reckoned = traitsOf(upgrade).takesSnapshot
    ? 0
    : Math.ceil((facts.stateBytes ?? 0) / statesKept(state.host.plan))
  const built = findFullRehearsal(state, progress)?.diskBytes ?? reckoned
  return Math.max(built, upgrade.needs?.diskBytes ?? 0) * statesAtOnce(state, progress.version) + spareDiskBytes
}

function statesAtOnce({ walk, log, lineage }: PeerState, version: number): number {
  if (walk === undefined || lineage === undefined || version <= walk.from || version > walk.to) return 1
  let built = 0
  for (let each = walk.from + 1; each <= walk.to; each++) {
    const upgrade = upgradeAt(log, lineage, each)
    if (upgrade !== undefined && upgrade.transform !== 'none') built++
  }
  return Math.min(2, Math.max(1, built))
}

/**
 * Whether a step builds a new state on the disk. A twin builds its state when the version is first loaded; any other state is built during
 * the upgrade. With `back: 'copy'`, and for most programs, the upgrade also needs a copy of the old state (§8).
 */
function buildsState(upgrade: ClassUpgrade, step: PreflightStep): boolean {
  const { transform, back } = upgrade
  if (transform === 'mapping') return step === 'introduce'
  return step === 'upgrade' && (transform !== 'none' || back === 'copy' || traitsOf(upgrade).takesSnapshot)
}

function statesKept(plan: HostPlan | undefined): number {
  const simulated = plan === undefined ? [] : [...plan.past, ...plan.future]
  return 1 + simulated.filter(each => each.model === 'twin').length
}

function memoryNeed({ needs }: ClassUpgrade): number {
  return Math.max(hostMemoryBytes, (needs?.memoryMiB ?? 0) * 1024 * 1024)
}

/** Refetches any incomplete bundles that the upgrade needs. Returns a short description for each such bundle. */
function lostBundles(turn: Turn, version: number, step: PreflightStep): string[] {
  if (step !== 'upgrade') return []
  return bundlesOf(planToCome(turn.state, version)).flatMap(id => {
    const bundle = ensureBundle(turn, id)
    return bundle.status === 'ready' ? [] : [`the bundle ${id.slice(0, 12)}… is missing; fetching it again`]
  })
}

function planToCome(state: PeerState, version: number): HostPlan {
  const low = rollbackTargetOf(state, version)
  return planOf(state, { object: version, high: version, low, rollBack: false }, 0)
}

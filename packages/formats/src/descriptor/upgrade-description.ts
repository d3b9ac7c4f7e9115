import { serviceTraitsOf } from '../service-traits.js'
import { formatDuration } from '../format.js'
import { describeSnapshotCoverage, listDatabaseVolumes } from './volumes.js'
import type { SimulationModel } from './fields.js'
import type { ClassUpgrade, InstarUpdate } from './descriptor.js'
import { describeHealthPolicy } from '../health/policy.js'
import { splitDeclaredLosses, type VersionNames } from './data-loss.js'
import { findOverlapBlocker } from './overlap.js'

/** Describes a class upgrade to callers and operators. Each field is one sentence without a full stop. */
export interface UpgradeDescription {
  /** How peers serve the new version before their upgrade. */
  readonly before: string
  /** How peers serve the old version after their upgrade. */
  readonly after: string
  /** How the new state is created, and how long calls wait for it. */
  readonly state: string
  /** The data that the upgrade removes on purpose (R28). */
  readonly drops?: string
  /** Which data a rollback keeps, and which data it loses (R22). */
  readonly back: string
  /** What makes a trial succeed or fail (§15). */
  readonly health: string
}

/**
 * Describes a class upgrade to signers and operators.
 *
 * @param names the names of the two versions in the text, for example `version 1`
 */
export function describeClassUpgrade(
  upgrade: Pick<
    ClassUpgrade,
    | 'compatible'
    | 'adds'
    | 'future'
    | 'past'
    | 'transform'
    | 'state'
    | 'durability'
    | 'back'
    | 'loses'
    | 'drops'
    | 'stableMs'
    | 'health'
    | 'program'
  >,
  names: VersionNames
): UpgradeDescription {
  const { compatible, adds, future, past, back, loses } = upgrade
  const { isReplicated, convertsState, takesSnapshot } = serviceTraitsOf(upgrade)
  const condition = back === 'exact' && convertsState ? (isReplicated ? replicatedText : roundTripText) : ''
  const rollback = back === 'exact' && !compatible ? describeExactRollback(adds, names) : rollbackTexts[back]
  const queued = back === 'exact' && upgrade.program === undefined ? queuedCallText : ''
  const coverage =
    takesSnapshot && back !== 'none' ? `; the snapshot ${describeSnapshotCoverage(upgrade.program ?? {})}` : ''
  const same = `the contract is the same: one object serves the calls of ${names.old} and of ${names.new}`
  const simulated = (model: SimulationModel | undefined, served: string, missing: string): string =>
    model === undefined ? `${served} is not served: ${missing}` : `${served} is served ${simulationModelTexts[model]}`
  return {
    before: compatible ? same : simulated(future, names.new, 'its callers wait until the peer has upgraded'),
    after: compatible ? same : simulated(past, names.old, 'a peer that has upgraded refuses its callers'),
    ...(adds !== undefined && describeExtension(adds, names)),
    state: describeOverlap(upgrade, names.new) ?? `${describeNewState(upgrade)}; ${describeStateStorage(upgrade)}`,
    ...(upgrade.drops && { drops: `DROPS DATA: peers accept any loss in ${upgrade.drops.join(', ')}` }),
    back:
      describeOverlapRollback(upgrade) ??
      rollback + condition + queued + (back === 'transform' ? describeReverseLosses(loses, names) : '') + coverage,
    health: describeHealthPolicy(upgrade)
  }
}

function describeReverseLosses(loses: string | undefined, names: VersionNames): string {
  const { inUpgrade, inRollback, maybeInRollback } = splitDeclaredLosses(loses)
  const lost = [
    ...(inRollback === undefined ? [] : [`LOSES ${inRollback}`]),
    ...(maybeInRollback === undefined ? [] : [`MAY LOSE details of ${maybeInRollback} that ${names.old} cannot store`])
  ]
  const kept =
    lost.length === 0 ? 'all writes are kept' : `it ${lost.join(', and ')}; that data is SET ASIDE for the operator`
  return `; ${kept}${inUpgrade === undefined ? '' : `; it does not restore ${inUpgrade}, which the upgrade DELETES`}`
}

function describeExtension(adds: string, names: VersionNames): Pick<UpgradeDescription, 'before' | 'after'> {
  return {
    before: `${names.new} is an extension: the old code serves its calls, but disallows those that need ${adds}`,
    after: `${names.old} is served by the new code, and its callers get results without the added fields`
  }
}

function describeOverlap(upgrade: Parameters<typeof describeClassUpgrade>[0], name: string): string | undefined {
  const { program } = upgrade
  if (program?.overlap !== true) return undefined
  const blocker = findOverlapBlocker(program)
  if (blocker !== undefined)
    return `${describeNewState(upgrade)}; the releases do NOT overlap, because ${name} ${blocker}`
  const condition = listDatabaseVolumes(program).length === 0 ? '' : ' at peers that bind all databases as shared'
  return `the program uses no folder; both releases RUN AT ONCE${condition}, so callers do not wait; if a peer cannot overlap them, its status says why`
}

/**
 * Describes the rollback of a release that runs at the same time as the previous one during the switch (`overlap`). Such a program usually
 * keeps its data where snapshots do not reach, such as in a shared database. So a rollback does not undo those writes.
 */
function describeOverlapRollback({ program, back }: Parameters<typeof describeClassUpgrade>[0]): string | undefined {
  if (back !== 'copy' || program?.overlap !== true || findOverlapBlocker(program) !== undefined) return undefined
  return 'the old version starts again; writes of the trial to shared databases and other services STAY; its writes to an own database or into an image, if any, are UNDONE and SET ASIDE for the operator'
}

function describeNewState(upgrade: Parameters<typeof describeClassUpgrade>[0]): string {
  if (upgrade.transform !== 'none') return transformTexts[upgrade.transform]
  if (serviceTraitsOf(upgrade).takesSnapshot)
    return 'stays in place; a snapshot is taken while the old version serves, so callers wait only for the last changes'
  return upgrade.back === 'copy'
    ? 'copied for the rollback, and callers wait as long as that takes'
    : transformTexts.none
}

/** Describes where a class keeps its state and how durable that state is. */
export function describeStateStorage({
  state,
  durability,
  program
}: Pick<ClassUpgrade, 'state' | 'durability' | 'program'>): string {
  if (program !== undefined)
    return 'kept in the FILES of the program, which has to make its changes atomic and durable itself'
  const event = durability === 'os' ? 'a killed process' : 'power loss'
  return state === 'managed'
    ? `an acknowledged call survives ${event}`
    : 'kept in FILES of the class, which only Instar 0.2.0 supports'
}

const simulationModelTexts: Readonly<Record<SimulationModel, string>> = {
  twin: 'by a twin: the class itself runs with its own full state, which doubles disk space and writes while both versions are served',
  direct:
    'in the direct model: the simulation object sees only calls of its own version, and refuses those that it cannot serve reliably',
  interceptor: 'in the interceptor model: all calls of the running version also pass through the simulation object',
  shadowed:
    'in the shadowed model: each command of the other version also updates the state of this version, in the same step'
}

const transformTexts: Readonly<Record<ClassUpgrade['transform'], string>> = {
  mapping: 'built before the upgrade, while the old version serves, so callers do not wait',
  entries: 'built while the old version serves, so callers wait only for the last changes',
  none: 'kept unchanged',
  whole: 'built during the upgrade, and callers wait as long as that takes'
}

const roundTripText =
  '; each peer first tests this on a copy of its files, and uses the rollback mode `copy` if the test fails'

const queuedCallText = '; a queued call that its receiver cannot run becomes a dead letter'

const replicatedText =
  '; the old program must accept the current files, and peers do NOT test this for a replicated program'

/**
 * Describes a lossless (`exact`) rollback. In a twin upgrade, the old class has kept its own state up to date. The peer returns to that
 * state, and saves the new state for the operator. If the upgrade only added to the contract (`adds`), both versions share one state.
 */
function describeExactRollback(adds: string | undefined, names: VersionNames): string {
  if (adds !== undefined)
    return `exact: all stored data is kept, but the service no longer has ${adds}; ${names.old} may refuse or overwrite stored values that it does not know`
  return `exact: ${names.old} keeps the effects of every acknowledged call; data that only ${names.new} can store is SET ASIDE for the operator`
}

const rollbackTexts: Readonly<Record<ClassUpgrade['back'], string>> = {
  exact: 'exact: the state keeps the effects of all acknowledged calls of both versions',
  transform: 'by the reverse transform, and callers wait as long as that takes',
  copy: 'to the state before the upgrade; calls acknowledged during the trial are UNDONE, and their data is SET ASIDE for the operator; calls that the trial has made to other peers are NOT undone',
  none: 'NONE: a peer that has upgraded stays on the new version'
}

/** Describes the trial and the rollback of an update of Instar. {@link describeClassUpgrade} does the same for a class upgrade. */
export function describeInstarUpdate({ stableMs }: InstarUpdate): Pick<UpgradeDescription, 'health' | 'back'> {
  return {
    health: `the new release must run the service for ${formatDuration(stableMs, 'exact')}, and must sync and fetch from another member`,
    back: 'to the previous release of Instar, after two crashes, a hang or a halt; all data is kept'
  }
}

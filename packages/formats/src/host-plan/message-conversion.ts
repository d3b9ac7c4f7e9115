// A message of a topic can be as old as the network, or come from a release that was rolled back or belongs to another channel. So its
// conversion does not follow one peer's upgrade path. All published upgrades of a class form a graph between its versions, and a message
// takes the cheapest path through that graph.

import { isExtension, type ClassUpgrade } from '../descriptor/descriptor.js'
import type { CodeRef } from '../descriptor/fields.js'
import { sourceVersionOf } from '../descriptor/source-versions.js'
import {
  classAtVersion,
  classesAtVersion,
  classNameAtVersion,
  findSupersedingVersion,
  type ClassLineage,
  type VersionLog
} from '../version-log/version-log.js'
import { resolvePastSimulationCode, type UpgradeWithSimulation } from './servable.js'

/** One step in the conversion of a message. `Module` identifies a module. */
export interface MessageConversionStep<Module = CodeRef> {
  /** The version whose code runs. */
  readonly version: number
  readonly direction: 'up' | 'down'
  readonly module: Module
  /** Where the module keeps a corrected upgrade; see `SimulationCode.index`. */
  readonly index?: number | undefined
  /** Present for an extension. It is the module with the old contract. */
  readonly extended?: Module | undefined
}

/** A class upgrade, with the versions that have brought the class's old and new code. */
interface UpgradeEdge {
  readonly older: number
  readonly newer: number
  readonly source: ClassUpgrade
  readonly upgrade: ClassUpgrade
}

/**
 * Returns the number by which messages name the contract of a version. It is the lowest version that patches connect with this one. All peers
 * get the same number, however they have reached the version, and later releases do not change it.
 */
export function findContractVersion(log: VersionLog, lineage: ClassLineage, version: number): number {
  return Math.min(...listVersionsWithSameContract(log, lineage, version, version))
}

/** Returns the versions up to `highest` that patches connect with `version`. It omits versions that do not change the class. */
export function listVersionsWithSameContract(
  log: VersionLog,
  lineage: ClassLineage,
  version: number,
  highest = log.length
): ReadonlySet<number> {
  const neighbours = Map.groupBy(
    listUpgradeEdges(log, lineage)
      .filter(each => each.upgrade.compatible && each.newer <= highest)
      .flatMap(toBothDirections),
    each => each.from
  )
  const connected = new Set([classAtVersion(log, withoutHistory(lineage), version).codeVersion])
  for (const each of connected) for (const { to } of neighbours.get(each) ?? []) connected.add(to)
  return connected
}

/** Returns the {@link findContractVersion number} of the first contract with a topic. Its messages have no envelope. The topic must exist. */
export function findFirstContractOfTopic(log: VersionLog, lineage: ClassLineage, topic: string): number {
  const declares = (version: number): boolean =>
    hasClass(log, lineage, version) &&
    classAtVersion(log, withoutHistory(lineage), version).upgrade.topics?.some(each => each.name === topic) === true
  return findContractVersion(log, lineage, log.findIndex(each => declares(each.version)) + 1)
}

/**
 * Returns the steps that convert a message of version `from` for a program of version `to`. The list is empty if the message needs no
 * conversion. Returns undefined if no upgrades connect the two versions.
 */
export function planMessageConversion(
  log: VersionLog,
  lineage: ClassLineage,
  from: number,
  to: number
): MessageConversionStep[] | undefined {
  if (!hasClass(log, lineage, from)) return undefined
  const [start, goal] = [from, to].map(each => classAtVersion(log, withoutHistory(lineage), each).codeVersion)
  const moves = Map.groupBy(
    listUpgradeEdges(log, lineage).flatMap(edge => listMoves(log, lineage, edge, to)),
    each => each.from
  )
  // Dijkstra's algorithm.
  const waiting = [{ at: start as number, cost: 0, steps: new Array<MessageConversionStep>() }]
  const reached = new Set<number>()
  for (let path = waiting.pop(); path !== undefined; path = waiting.sort((a, b) => b.cost - a.cost).pop()) {
    if (path.at === goal) return path.steps
    if (reached.has(path.at)) continue
    reached.add(path.at)
    for (const { to: at, step } of moves.get(path.at) ?? [])
      waiting.push({ at, cost: path.cost + costOf(log, step), steps: step ? [...path.steps, step] : path.steps })
  }
  return undefined
}

/** A repair's converter beats that of the version which it supersedes. A step up beats a step down, which can refuse messages. */
function costOf(log: VersionLog, step: MessageConversionStep | undefined): number {
  if (step === undefined) return 0
  const isSuperseded = findSupersedingVersion(log, step.version) !== undefined
  return (step.direction === 'up' ? 1 : 100) + (isSuperseded ? 10_000 : 0)
}

interface Move {
  readonly from: number
  readonly to: number
  readonly step?: MessageConversionStep
}

function toBothDirections({ older, newer }: UpgradeEdge): [up: Move, down: Move] {
  return [
    { from: older, to: newer },
    { from: newer, to: older }
  ]
}

function listMoves(log: VersionLog, lineage: ClassLineage, edge: UpgradeEdge, object: number): Move[] {
  const { newer, source, upgrade } = edge
  const [up, down] = toBothDirections(edge)
  if (upgrade.compatible) return [up, down]
  if (source.topics === undefined) return []
  const back = { version: newer, direction: 'down', module: toCodeRef(upgrade) } as const
  // An extension accepts the old messages as they are.
  if (isExtension(upgrade)) return [up, { ...down, step: { ...back, extended: toCodeRef(source) } }]
  const moves: Move[] = upgrade.future === undefined ? [] : [{ ...down, step: back }]
  if (upgrade.past === undefined) return moves
  const original = { version: newer, upgrade } as UpgradeWithSimulation<'past'>
  const code = resolvePastSimulationCode(log, lineage, object, original)
  return [
    ...moves,
    { ...up, step: { version: code.version, direction: 'up', module: toCodeRef(code), index: code.index } }
  ]
}

const converterBundlesByLog = new WeakMap<VersionLog, ReadonlyArray<{ version: number; bundle: string }>>()

/** Returns the bundles that a conversion may need, each with the version of its upgrade. They contain modules, and no program's files. */
export function listMessageConverterBundles(
  log: VersionLog
): ReadonlyArray<{ readonly version: number; readonly bundle: string }> {
  const found =
    converterBundlesByLog.get(log) ??
    log.flatMap(({ version, descriptor }) =>
      descriptor.classes.flatMap(upgrade => {
        const { topics, oldClass = '', compatible, simulations, bundle } = upgrade
        if (topics === undefined || (compatible && simulations === undefined)) return []
        const source = classesAtVersion(log, sourceVersionOf(upgrade, version)).get(oldClass)
        if (source?.topics === undefined) return []
        return (isExtension(upgrade) ? [bundle, source.bundle] : [bundle]).map(each => ({ version, bundle: each }))
      })
    )
  converterBundlesByLog.set(log, found)
  return found
}

function listUpgradeEdges(log: VersionLog, own: ClassLineage): UpgradeEdge[] {
  const lineage = withoutHistory(own)
  return log.slice(lineage.since).flatMap(({ version, descriptor }) =>
    descriptor.classes.flatMap(upgrade => {
      const from = sourceVersionOf(upgrade, version)
      if (!hasClass(log, lineage, from)) return []
      const { className, codeVersion, upgrade: source } = classAtVersion(log, lineage, from)
      return className === upgrade.oldClass ? { older: codeVersion, newer: version, source, upgrade } : []
    })
  )
}

function hasClass(log: VersionLog, lineage: ClassLineage, version: number): boolean {
  const isInLog = version >= lineage.since && version <= log.length
  return isInLog && classNameAtVersion(log, withoutHistory(lineage), version) !== undefined
}

/** Lookups of classes are cached by the identity of their lineage, so each lineage gets only one such copy. */
const plainLineages = new WeakMap<ClassLineage, ClassLineage>()

/** Removes what is special about one peer: its channel, and the superseded versions that it has run. */
function withoutHistory(lineage: ClassLineage): ClassLineage {
  const plain = plainLineages.get(lineage) ?? { since: lineage.since, className: lineage.className }
  plainLineages.set(lineage, plain).set(plain, plain)
  return plain
}

function toCodeRef({ bundle, entry }: CodeRef): CodeRef {
  return { bundle, entry }
}

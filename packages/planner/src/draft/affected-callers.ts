import { matchesClassInCertificate } from '@instar/core'
import {
  buildPastSimulationChain,
  classAtVersion,
  classesAtVersion,
  findCalledContractId,
  findClassLineage,
  findClassUpgrade,
  formatShortPeerIds,
  isExtension,
  isSameClass,
  listCalledContracts,
  listCalledPrograms,
  listVersionsWithContract,
  lowestServableVersion,
  mainEndpointName,
  previousVersionOnUpgradePath,
  resolvePastSimulationCode,
  sourceVersionOf,
  validateProgramCallsToMembers,
  versionEntryOf,
  type ClassLineage,
  type ClassNameAndVersion,
  type ClassUpgrade,
  type VersionLog
} from '@instar/formats'
import type { PeerProgress } from '../roll-out/roll-out.js'
import { toHarmName, type Harm } from './harms.js'
import { createBadInputError, type SourceVersionOptions } from './inputs.js'
import type { QuestionForAuthor } from './questions.js'

// These functions determine how a new release affects callers. In each `log` argument, the new release is the last version.

/** A member's class and the versions that it runs and serves, according to its last announcement. */
export type PeerWithServedVersions = Pick<PeerProgress, 'peer' | 'class' | 'running' | 'served' | 'reachable'>

/**
 * Returns the lowest version that any member of a class serves. Returns 1 if the class has no members, because a future member may serve
 * any version.
 */
export function findLowestServedVersion(
  log: VersionLog,
  className: string,
  peers: readonly PeerWithServedVersions[]
): number {
  const members = peersOfClass(log, className, peers)
  return members.length === 0 ? 1 : members.reduce((low, each) => Math.min(low, each.served?.[0] ?? 1), Infinity)
}

/**
 * Refuses a release whose code calls a contract that will not be served. Either all reachable peers of the called class have already
 * retired the contract, or they cannot serve it after the release. Also refuses a program that calls an endpoint without permission.
 * @throws InstarError BadInput
 */
export function assertCalledContractsAreServed(log: VersionLog, peers: readonly PeerWithServedVersions[]): void {
  const problem = validateProgramCallsToMembers(log)
  if (problem !== undefined) throw createBadInputError(problem)
  for (const upgrade of versionEntryOf(log, log.length).descriptor.classes)
    for (const called of listCalledContracts(upgrade)) {
      const live = peers.filter(each => each.reachable)
      const last = findLastVersionWithContract(log, called)
      const lineage = findClassLineage(log, called.className, called.version)
      const isRetired = last < findLowestServedVersion(log, called.className, live)
      if (!isRetired && (lineage === undefined || last >= lowestServableVersion(log, lineage, log.length))) continue
      throw createBadInputError(
        `The code for ${upgrade.newClass} calls ${describeCalledContract(called)}, which ${isRetired ? 'is retired' : `peers cannot serve at version ${log.length}`}: release code that calls the current contract.`
      )
    }
}

/**
 * Asks the author for confirmation if the release would force peers to stop serving old versions. The cause is that a simulation object
 * which Instar derives cannot keep the twin of an older upgrade running (§7). The author may not expect this, because Instar has chosen
 * that kind of simulation object automatically.
 */
export function listAuthorQuestionsAboutRetiringVersions(
  log: VersionLog,
  peers: readonly PeerWithServedVersions[],
  { ends = 0 }: SourceVersionOptions
): QuestionForAuthor[] {
  const ended = versionEntryOf(log, log.length).descriptor.classes.flatMap(upgrade => {
    const found = findClassLineage(log, upgrade.newClass)
    if (found === undefined || !(isExtension(upgrade) || upgrade.uses?.includes('derivation'))) return []
    const source = sourceVersionOf(upgrade, log.length)
    const lineage: ClassLineage = { ...found, ran: [source] }
    const before = Math.max(
      lowestServableVersion(log, lineage, source),
      findLowestServedVersion(log, upgrade.newClass, peers)
    )
    const after = lowestServableVersion(log, lineage, log.length)
    return after > before ? previousVersionOnUpgradePath(log, lineage, after) : []
  })
  const version = Math.max(0, ...ended)
  if (version <= ends) return []
  const text = `Peers still serve version ${version} with a twin or another simulation object that cannot follow this release. May the release retire that version and all older ones, so that their callers get Retired? Otherwise wait until they are retired, or write this upgrade as a twin.`
  return [{ text, answer: { ends: version } }]
}

/** Returns one warning for each group of callers whose calls may fail, or will not reach the new code. It leaves out the harms. */
export function listCallerWarnings(log: VersionLog, peers: readonly PeerWithServedVersions[]): string[] {
  return [...new Set(reviewCallers(log, peers).filter(each => typeof each === 'string'))]
}

/** Returns one harm for each group of known members whose calls fail because of this release. */
export function listCallerHarms(log: VersionLog, peers: readonly PeerWithServedVersions[]): Harm[] {
  return reviewCallers(log, peers).filter(each => typeof each !== 'string')
}

/** A harm, or the text of a warning. */
type Remark = Harm | string

function toRemark(isHarm: boolean, name: string, text: string, remedy: string): Remark {
  return isHarm ? { name, text, remedy: [remedy] } : `${text} ${remedy}`
}

function reviewCallers(log: VersionLog, peers: readonly PeerWithServedVersions[]): Remark[] {
  const remarks = versionEntryOf(log, log.length).descriptor.classes.flatMap(upgrade => [
    ...warnOfUndeclaredCalls(log, upgrade),
    ...warnOfMissingTranslators(log, upgrade, peers),
    ...listCalledContracts(upgrade).flatMap(called => warnOfPartlyRetiredContract(log, upgrade, called, peers)),
    ...warnOfUnpatchedCallers(log, upgrade, peers)
  ])
  const cutOff = [...classesAtVersion(log, log.length).values()].flatMap(caller =>
    (caller.calls ?? []).flatMap(called => warnOfCutOffCalls(log, caller, called, peers))
  )
  return [...cutOff, ...remarks]
}

/**
 * Warns if a contract that a class declares in `calls` will no longer be served, so that the calls will fail. Peers normally keep serving a
 * contract while any class declares calls to it. They stop anyway at the `--retire-by` date, or when no simulation object can serve the
 * contract any more.
 */
function warnOfCutOffCalls(
  log: VersionLog,
  caller: ClassUpgrade,
  called: ClassNameAndVersion,
  peers: readonly PeerWithServedVersions[]
): Remark[] {
  const lineage = findClassLineage(log, called.className, called.version)
  if (lineage === undefined) return []
  const last = findLastVersionWithContract(log, called)
  const calls = `The class ${caller.newClass} calls ${describeCalledContract(called)}`
  const advice = `release a ${caller.newClass} that calls the current contract`
  if (last < lowestServableVersion(log, lineage, log.length)) {
    // A release that only inherits this fault must not be refused for it.
    const isNew = last >= lowestServableVersion(log, lineage, previousVersionOnUpgradePath(log, lineage, log.length))
    return [
      toRemark(
        isNew && peersOfClass(log, caller.newClass, peers).length > 0,
        toHarmName('calls', caller.newClass),
        `${calls}, which peers cannot serve at version ${log.length}. These calls fail until you ${advice}.`,
        `Add such a ${caller.newClass} to this release, or keep serving that contract with a \`past\` simulation object.`
      )
    ]
  }
  for (let version = log.length; version > last; version = previousVersionOnUpgradePath(log, lineage, version)) {
    const date = findClassUpgrade(log, lineage, version)?.retirement.notAfter
    if (date !== undefined)
      return [
        `${calls}. The --retire-by of version ${version} makes these calls fail from ${date}: ${advice} before then.`
      ]
  }
  return []
}

function warnOfPartlyRetiredContract(
  log: VersionLog,
  { newClass }: ClassUpgrade,
  called: ClassNameAndVersion,
  peers: readonly PeerWithServedVersions[]
): string[] {
  const last = findLastVersionWithContract(log, called)
  const retired = peersOfClass(log, called.className, peers).filter(each => (each.served?.[0] ?? 1) > last)
  if (retired.length === 0) return []
  return [
    `The code for ${newClass} calls ${describeCalledContract(called)}. These peers have retired it, and refuse the calls: ${formatShortPeerIds(retired.map(each => each.peer))}.`
  ]
}

/**
 * Warns if the `calls` of the new class lack a contract that the old class declares. The trial would not reveal the mistake at an idle peer.
 * A class without any calls needs no warning, because `assertNoDroppedOptions` has made the author say so.
 */
function warnOfUndeclaredCalls(log: VersionLog, upgrade: ClassUpgrade): string[] {
  const { oldClass = '', newClass, calls = [], simulationCalls = [], past } = upgrade
  const before = classesAtVersion(log, sourceVersionOf(upgrade, log.length)).get(oldClass)?.calls ?? []
  return before.flatMap(called => {
    const old = `The old ${oldClass} calls ${describeCalledContract(called)}`
    const isDeclared = calls.some(each =>
      matchesClassInCertificate(log, { class: each.className, running: each }, called.className)
    )
    if (!isDeclared && calls.length > 0)
      return `${old}, but the new ${newClass} declares no contract of that class. If it still calls one, add it to \`calls\`.`
    if (
      past === 'twin' &&
      !simulationCalls.some(each => findCalledContractId(log, each) === findCalledContractId(log, called))
    )
      return `${old}, but its twin does not declare that contract. Pass the old class as \`from\`.`
    return []
  })
}

/**
 * Warns if a program calls its own instances at other members, but the upgrade has no simulation object to translate these calls. Old and
 * new members must call each other during the roll-out. A trial would not detect the problem, because it ignores calls that wait or are
 * refused.
 */
function warnOfMissingTranslators(
  log: VersionLog,
  upgrade: ClassUpgrade,
  peers: readonly PeerWithServedVersions[]
): Remark[] {
  const { oldClass = '', newClass, compatible, future, past } = upgrade
  const start = sourceVersionOf(upgrade, log.length)
  const old = classesAtVersion(log, start).get(oldClass)
  if (old === undefined || compatible) return []
  const callsItself = (release: ClassUpgrade, version: number): boolean =>
    listCalledPrograms(log, release, version).some(
      ({ className, endpoints }) =>
        isSameClass(log, className, newClass) &&
        endpoints.some(({ name, kind }) => name === mainEndpointName && kind !== 'tcp')
    )
  // Old and new members meet only if there are several, and if they do not all switch at once.
  const isMixed = peersOfClass(log, oldClass, peers).length > 1 && upgrade.schedule.strategy.type !== 'bigFlip'
  const warning = (role: string, callers: string, receivers: string): Remark =>
    toRemark(
      isMixed,
      toHarmName('translator', role),
      `The members of ${newClass} call each other, but the upgrade has no \`${role}\`. During the roll-out, the calls of ${callers} members to ${receivers} ones fail.`,
      `Add \`${role}: translate(…)\`, which needs no function for an unchanged method.`
    )
  return [
    ...(future === undefined && callsItself(upgrade, log.length) ? [warning('future', 'new', 'old')] : []),
    ...(past === undefined && callsItself(old, start) ? [warning('past', 'old', 'new')] : [])
  ]
}

/**
 * Warns if a patch will not reach the callers of some old versions. This happens if a twin serves those callers, because a twin runs its
 * own, unpatched copy of the class. Other simulation objects are not affected, because they forward calls to the patched class.
 */
function warnOfUnpatchedCallers(
  log: VersionLog,
  upgrade: ClassUpgrade,
  peers: readonly PeerWithServedVersions[]
): string[] {
  const found = findClassLineage(log, upgrade.newClass)
  if (found === undefined || !upgrade.compatible) return []
  const lineage: ClassLineage = { ...found, ran: [sourceVersionOf(upgrade, log.length)] }
  const lowest = findLowestServedVersion(log, upgrade.newClass, peers)
  const chain = buildPastSimulationChain(log, lineage, log.length, lowest).found
  return chain.flatMap((simulated, i) => {
    const code = resolvePastSimulationCode(log, lineage, log.length, simulated)
    if (simulated.upgrade.past !== 'twin' || code.version === log.length) return []
    const high = previousVersionOnUpgradePath(log, lineage, simulated.version)
    // This twin also serves the callers of all older versions, because their simulation objects forward to it. The exception is when the
    // next older simulation object is a twin too, and so serves its callers itself.
    const isLast = chain[i + 1]?.upgrade.past !== 'twin'
    const low = Math.min(
      high,
      isLast
        ? Math.max(lowest, lowestServableVersion(log, lineage, log.length))
        : classAtVersion(log, lineage, high).revision
    )
    const classes = listCallingClasses(log, upgrade.newClass, low, high)
    const named = classes.length === 0 ? '' : `, including ${classes.join(' and ')},`
    return `Callers of ${upgrade.newClass} at ${low === high ? `version ${low}` : `the versions ${low} to ${high}`}${named} do not get this patch: a twin serves them with code of version ${code.version}. To replace it, list the fixed upgrade in the class's \`simulations\`.`
  })
}

function listCallingClasses(log: VersionLog, className: string, low: number, high: number): string[] {
  const isInRange = (called: ClassNameAndVersion): boolean => {
    const last = findLastVersionWithContract(log, called)
    return (
      last >= low &&
      last <= high &&
      matchesClassInCertificate(log, { class: called.className, running: called }, className)
    )
  }
  return [...classesAtVersion(log, log.length)]
    .filter(([, { calls = [] }]) => calls.some(isInRange))
    .map(([name]) => name)
}

function peersOfClass(
  log: VersionLog,
  className: string,
  peers: readonly PeerWithServedVersions[]
): readonly PeerWithServedVersions[] {
  return peers.filter(each =>
    matchesClassInCertificate(log, { class: each.class, running: { version: each.running } }, className)
  )
}

/** Returns the newest version that has the called contract. */
function findLastVersionWithContract(log: VersionLog, called: ClassNameAndVersion): number {
  return (
    listVersionsWithContract(log, called.className, findCalledContractId(log, called))[0]?.version ?? called.version
  )
}

function describeCalledContract({ className, version }: ClassNameAndVersion): string {
  return `the contract of ${className} from version ${version}`
}

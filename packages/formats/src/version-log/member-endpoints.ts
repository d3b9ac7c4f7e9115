// Determines which endpoints of other members a program may call. These functions are used when a release is built, at the calling peer,
// and at the receiving peer. In a private network, the calls between classes are restricted too.

import { type ClassUpgrade, listCalledContracts } from '../descriptor/descriptor.js'
import { findMembersPlaceholders } from '../descriptor/member-placeholders.js'
import { endpointsOf, isDirectEndpoint, mainEndpointName, type Endpoint } from '../descriptor/program.js'
import { findCalledContractId, listVersionsWithContract, type ClassNameAndVersion } from './contract-ids.js'
import { classAtVersion, classNameAtVersion, findClassLineage, versionEntryOf, type VersionLog } from './version-log.js'

/** A class that a program calls, and the endpoints at which the program may call it. */
export interface CalledProgram {
  /** The name that the calling release uses for the called class. */
  readonly className: string
  /** The id of the contract that the calling release was built for; see `findCalledContractId`. */
  readonly contractId: string
  /** The endpoints of the called program that the caller may use. */
  readonly endpoints: readonly Endpoint[]
}

/** Whether two names belong to one class, which an upgrade may have renamed. An unknown name belongs to no class. */
export function isSameClass(log: VersionLog, name: string, other: string): boolean {
  const [first, second] = [findClassLineage(log, name), findClassLineage(log, other)]
  return first !== undefined && first.since === second?.since && first.className === second.className
}

/**
 * Whether the code of `callerClass` declares calls to `calledClass` at this version. Both may be the same class. The `calls` field of a
 * program is ignored, because it lets the program reach only specific endpoints, and not the whole class.
 */
export function declaresCallsToClass(
  log: VersionLog,
  callerClass: string,
  calledClass: string,
  version: number
): boolean {
  const lineage = findClassLineage(log, callerClass)
  if (lineage === undefined || classNameAtVersion(log, lineage, version) === undefined) return false
  const { className, codeVersion } = classAtVersion(log, lineage, version)
  // A version that supersedes bad versions can be installed from several earlier versions, and has a separate class upgrade for each. Check
  // all these upgrades, because the caller may have installed any of them.
  return versionEntryOf(log, codeVersion)
    .descriptor.classes.filter(each => each.newClass === className)
    .flatMap(each => listCalledContracts(each.program === undefined ? each : { ...each, calls: [] }))
    .some(called => isSameClass(log, called.className, calledClass))
}

/**
 * Returns the endpoints of a release that the members of `callerClass` may call. An endpoint lists the allowed classes in `openTo`.
 *
 * An endpoint without `openTo` is open only to the program's own class, and only if both of these hold:
 * - The program receives the members' addresses for this endpoint through a placeholder. For the main endpoint, the placeholder is
 *   `{members}`.
 * - The program declares no `calls`.
 */
export function listEndpointsOpenToClass(log: VersionLog, upgrade: ClassUpgrade, callerClass: string): Endpoint[] {
  const { program, calls, newClass } = upgrade
  if (program === undefined) return []
  const named =
    calls === undefined ? findMembersPlaceholders(program).map(each => each.endpoint ?? mainEndpointName) : []
  return endpointsOf(program).filter(endpoint => {
    const { name, openTo = named.includes(name) ? [newClass] : [] } = endpoint
    return !isDirectEndpoint(endpoint) && openTo.some(each => isSameClass(log, each, callerClass))
  })
}

/**
 * Returns the classes that a program calls, which its class upgrade lists in `calls`. If the program opens an endpoint to its own class,
 * that class is included too. A program receives the members' addresses through a placeholder such as `{members}`. Without such a
 * placeholder, the result is empty.
 * @param version the version that contains the class upgrade
 */
export function listCalledPrograms(log: VersionLog, upgrade: ClassUpgrade, version: number): CalledProgram[] {
  const { program, newClass, calls = [] } = upgrade
  if (program === undefined || findMembersPlaceholders(program).length === 0) return []
  const toCalled = (called: ClassNameAndVersion, releases: readonly ClassUpgrade[]): CalledProgram => {
    const open = releases.flatMap(each => listEndpointsOpenToClass(log, each, newClass))
    const endpoints = open.filter((each, i) => open.findIndex(({ name }) => name === each.name) === i)
    return { className: called.className, contractId: findCalledContractId(log, called) ?? '', endpoints }
  }
  // The members of a called class may run any release that has the called contract, so collect the endpoints of all those releases.
  const declared = calls.map(called => toCalled(called, listReleasesWithContract(log, called)))
  const own = toCalled({ className: newClass, version }, [upgrade])
  const isDeclared = calls.some(each => isSameClass(log, each.className, newClass))
  return isDeclared || own.endpoints.length === 0 ? declared : [own, ...declared]
}

function listReleasesWithContract(log: VersionLog, called: ClassNameAndVersion): ClassUpgrade[] {
  return listVersionsWithContract(log, called.className, findCalledContractId(log, called)).flatMap(
    ({ className, version }) => {
      const lineage = findClassLineage(log, className, version)
      return lineage === undefined ? [] : classAtVersion(log, lineage, version).upgrade
    }
  )
}

/**
 * Checks the `calls` that each program of the newest version declares: the program must be able to reach those members. Returns the first
 * problem, or undefined.
 */
export function validateProgramCallsToMembers(log: VersionLog): string | undefined {
  for (const upgrade of log.at(-1)?.descriptor.classes ?? []) {
    const problem = validateCallingProgram(log, upgrade)
    if (problem !== undefined) return `The program ${upgrade.newClass} ${problem}.`
  }
  return undefined
}

function validateCallingProgram(log: VersionLog, upgrade: ClassUpgrade): string | undefined {
  const { program, newClass, calls } = upgrade
  if (program === undefined) return undefined
  const placeholders = findMembersPlaceholders(program)
  if (placeholders.length === 0)
    return calls && 'declares `calls`, but gets no addresses: use {members} or {members.port} in its command'
  const called = listCalledPrograms(log, upgrade, log.length)
  const twice = called.find((each, i) => called.slice(0, i).some(it => isSameClass(log, it.className, each.className)))
  if (twice !== undefined) return `calls two contracts of ${twice.className}, but an address leads to one: remove one`
  const closed = called.find(each => each.endpoints.length === 0)
  if (closed !== undefined)
    return `calls ${closed.className}, which opens no endpoint to it: first release a program ${closed.className} that has \`openTo: ['${newClass}']\` at an endpoint`
  for (const { isSelf, endpoint } of placeholders) {
    const classes = called.filter(each => !isSelf || isSameClass(log, each.className, newClass))
    if (classes.some(({ endpoints }) => endpoints.some(({ name }) => name === (endpoint ?? name)))) continue
    return `asks for the members' addresses, but no endpoint ${endpoint === undefined ? '' : `${endpoint} `}is open to it: name an endpoint that passes through the peer, as in {members.port}, or add '${newClass}' to its \`openTo\``
  }
  return undefined
}

import {
  classesAtVersion,
  classNameAtVersion,
  findClassLineage,
  InstarError,
  listChannelUpgradePath,
  listProgramProcesses,
  processNamePattern,
  stableChannel,
  type Program,
  type VersionLog
} from '@instar/formats'
import type { PeerClassAndVersions } from '@instar/node'

/** A program that the peer runs, will run, or may roll back to. */
export interface ProgramRelease {
  readonly version: number
  readonly program: Program
}

/**
 * The releases that are used to validate the names in a setting, such as the name of a volume. The value is `unchecked` if the user has
 * skipped this validation with `--in-advance`.
 */
export type ReleasesToValidateAgainst = readonly ProgramRelease[] | 'unchecked'

/** Lists the programs that a peer's settings apply to, oldest first. A version that leaves the program unchanged is omitted. */
export function selectProgramReleases(log: VersionLog, position: PeerClassAndVersions): ProgramRelease[] {
  const { className, channel = stableChannel, running = 0, floor = running } = position
  const lineage = className === undefined ? undefined : findClassLineage(log, className)
  const versions = [floor, running, ...listChannelUpgradePath(log, channel, running)].filter(each => each <= log.length)
  const releases = versions.flatMap(version =>
    [...classesAtVersion(log, version)]
      .filter(([name]) => className === undefined || name === (lineage && classNameAtVersion(log, lineage, version)))
      .flatMap(([, { program }]) => (program === undefined ? [] : { version, program }))
  )
  return releases.filter((each, i) => releases.findIndex(({ program }) => program === each.program) === i)
}

/** Returns the distinct names, such as those of volumes or endpoints, that `namesIn` finds in any of the releases. */
export function collectDeclaredNames(
  releases: readonly ProgramRelease[],
  namesIn: (program: Program) => string[]
): string[] {
  return [...new Set(releases.flatMap(({ program }) => namesIn(program)))]
}

/** Checks that the peer's service is a program, because only programs have these settings. @throws InstarError BadInput if the peer has no program */
export function assertHasProgram(releases: ReleasesToValidateAgainst): void {
  if (releases === 'unchecked' || releases.length > 0) return
  throw new InstarError(
    'BadInput',
    'This setting is only for programs, and this peer has no program that it could run: add --in-advance if the peer will receive a program later.'
  )
}

/**
 * Checks that at least one release declares a name, such as that of a volume or an endpoint.
 * @param problem the start of the error message
 * @throws InstarError BadInput if no release has this name
 */
export function assertNameDeclared(
  releases: ReleasesToValidateAgainst,
  namesIn: (program: Program) => string[],
  name: string,
  problem: string
): void {
  if (releases === 'unchecked') return
  assertHasProgram(releases)
  const names = collectDeclaredNames(releases, namesIn)
  if (names.includes(name)) return
  const choose = names.length === 0 ? '' : `choose from ${names.join(', ')}, or `
  throw new InstarError('BadInput', `${problem}: ${choose}add --in-advance if it is for a future release.`)
}

/** Checks that at least one release declares a process with this name. @throws InstarError BadInput if none does */
export function assertProcessDeclared(releases: ReleasesToValidateAgainst, process: string): void {
  const namesIn = (program: Program): string[] => listProgramProcesses(program).map(each => each.name)
  assertNameDeclared(releases, namesIn, process, `The program has no process ${process}`)
  if (!processNamePattern.test(process))
    throw new InstarError('BadInput', `No process can have the name ${process}: write a host name such as worker.`)
}

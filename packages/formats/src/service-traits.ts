import { listDatabaseVolumes, listRequiredConfigNames } from './descriptor/volumes.js'
import { defaultReadyTimeoutMs, type Program } from './descriptor/program.js'

/** The properties that differ between classes, programs and replicated programs, and that affect how a peer upgrades the service. */
export interface ServiceTraits {
  /**
   * The code may convert its state in place when it opens that state. This has two consequences. A peer that has fallen behind installs
   * every version, and skips only bad ones. And the peer does not assume that the old code can still read the state.
   */
  readonly convertsState: boolean
  /**
   * The peer takes a snapshot of the state before each upgrade, and rehearses the upgrade on a copy. So the new code cannot damage the old
   * state. A peer never combines several such upgrades into one switch, because their pauses would add up.
   */
  readonly takesSnapshot: boolean
  /** The peers of the class form one cluster. They take turns to upgrade, and no peer may roll back to older data. */
  readonly isReplicated: boolean
  /** The service is stopped and started for each upgrade, rollback attempt and configuration change, which interrupts its running work. */
  readonly restartsService: boolean
  /** The service has a `ready` check, which must pass before the peer counts as up in its group. */
  readonly hasReadyCheck: boolean
  /**
   * Whether a trial uses the `ready` check as its default health probe. False for a replicated program, because a problem elsewhere in its
   * cluster can make that check fail.
   */
  readonly isProbedByDefault: boolean
  /**
   * The signed descriptor determines which program files run, rather than the module that defines the program. So a release can ship new
   * program files and reuse the previous module.
   */
  readonly hasOwnRelease: boolean
  /** The running program has a `settled` check, which delays an upgrade while the program has work in progress. */
  readonly hasSettledCheck: boolean
  /** The service uses databases, so a database outage can make a trial fail even if the code is correct. */
  readonly hasDatabases: boolean
  /** The names of the configuration values that a program needs in order to start. Empty for a class, which validates its configuration itself. */
  readonly requiredConfig: readonly string[]
  /** How long the service may take to become ready. */
  readonly readyMs: number
}

const classTraits: ServiceTraits = {
  convertsState: false,
  takesSnapshot: false,
  isReplicated: false,
  restartsService: false,
  hasReadyCheck: false,
  isProbedByDefault: false,
  hasOwnRelease: false,
  hasSettledCheck: false,
  hasDatabases: false,
  requiredConfig: [],
  readyMs: defaultReadyTimeoutMs
}

/** An object from which the traits of a service can be derived: a class upgrade, or a part of a host plan. */
export interface ServiceTraitsSource {
  readonly program?: Omit<Program, 'files' | 'processes'> | undefined
}

/**
 * Returns the traits of the code that an upgrade installs. If `upgrade` is undefined, the service is treated as a class and not as a
 * program, so all flags are false.
 */
export function serviceTraitsOf(upgrade: ServiceTraitsSource | undefined): ServiceTraits {
  const program = upgrade?.program
  if (program === undefined) return classTraits
  const isReplicated = program.replicated === true
  return {
    convertsState: true,
    takesSnapshot: !isReplicated,
    isReplicated,
    restartsService: true,
    hasReadyCheck: true,
    isProbedByDefault: !isReplicated,
    hasOwnRelease: true,
    hasSettledCheck: program.settled !== undefined,
    hasDatabases: listDatabaseVolumes(program).length > 0,
    requiredConfig: listRequiredConfigNames(program),
    readyMs: program.readyMs ?? defaultReadyTimeoutMs
  }
}

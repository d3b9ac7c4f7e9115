import { databasesOf, requiredConfigOf } from './descriptor/volumes.js'
import { readyMsDefault, type Program } from './descriptor/program.js'

/** The ways in which the rules treat classes, programs and replicated programs differently. */
export interface Traits {
  /**
   * The code may convert its state when it opens it. So a peer skips only bad versions, and does not assume that the old code can still
   * read the state.
   */
  readonly convertsState: boolean
  /**
   * Each upgrade takes a snapshot of the state, and is rehearsed on a copy. The new code then cannot have harmed the old state. A peer
   * never combines such upgrades, because their pauses would add up.
   */
  readonly takesSnapshot: boolean
  /** The peers of the class form one cluster. They take turns, and none may return to older data. */
  readonly isReplicated: boolean
  /** Each upgrade, attempt to roll back and new configuration stops and starts the service, which ends its running work. */
  readonly restartsService: boolean
  /** The service has a `ready` check, which must pass before the peer counts as up in its group. */
  readonly hasReadyCheck: boolean
  /** The `ready` check is the default probe of a trial. A replica has none, because its cluster may be the reason why it is not ready. */
  readonly isProbedByDefault: boolean
  /** A release can bring new files and keep the module. The descriptor then knows better than the module what runs. */
  readonly hasOwnRelease: boolean
  /** The running code has a check that delays its upgrade while it has work in progress. */
  readonly hasSettledCheck: boolean
  /** A trial can fail through no fault of the code, because a database does not answer. */
  readonly hasDatabases: boolean
  /** The names of the values without which the service does not start. A class has its own validator instead. */
  readonly requiredConfig: readonly string[]
  /** How long the service may take to become ready. */
  readonly readyMs: number
}

const ofClass: Traits = {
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
  readyMs: readyMsDefault
}

/** A class upgrade, or a part of a host plan. */
export interface WithTraits {
  readonly program?: Omit<Program, 'files' | 'processes'> | undefined
}

/** Returns the traits of the code to which an upgrade leads. Without an upgrade, all are false. */
export function traitsOf(upgrade: WithTraits | undefined): Traits {
  const program = upgrade?.program
  if (program === undefined) return ofClass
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
    hasDatabases: databasesOf(program).length > 0,
    requiredConfig: requiredConfigOf(program),
    readyMs: program.readyMs ?? readyMsDefault
  }
}

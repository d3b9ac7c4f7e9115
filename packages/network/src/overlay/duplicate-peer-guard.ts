import {
  type AnnouncedProcessInfo,
  CallError,
  type DuplicateDetectionState,
  type DuplicatePeerStatus,
  handleDuplicatePeerAnnouncement,
  isReadOnlyDuplicatePeer,
  markAsChosenByOperator,
  messageOf,
  omitUndefined
} from '@instar/formats'
import pLimit from 'p-limit'
import type { Logger } from 'pino'
import type { PeerDatabase } from '../store/store.js'

export interface DuplicatePeerGuardInit {
  readonly store: Pick<PeerDatabase, 'readValue' | 'writeValue'>
  /** The start time of this process; see {@link AnnouncedProcessInfo}. The value changes if the clock is corrected later. */
  readonly startedMs: () => number
  /** 16 random hexadecimal digits, new at each start. */
  readonly id: string
  readonly log: Logger
  /** Runs when information about duplicates of this peer changes, so that the status can be updated. */
  readonly onChange?: (problem: string | undefined) => void
}

const storeKey = 'run'
const retryAfterMs = 10_000

type StoredRunStatus = Pick<DuplicateDetectionState, 'chosen' | 'standing'>

/**
 * Handles duplicates of this peer: processes that share its identity because its data directory was copied. Only one copy accepts commands,
 * and that choice survives restarts.
 */
export class DuplicatePeerGuard {
  readonly #init: DuplicatePeerGuardInit
  #own: DuplicateDetectionState
  readonly #acknowledgedRuns = new Set<string>()
  readonly #serialize = pLimit(1)

  private constructor(init: DuplicatePeerGuardInit, own: DuplicateDetectionState) {
    this.#init = init
    this.#own = own
  }

  static async open(init: DuplicatePeerGuardInit): Promise<DuplicatePeerGuard> {
    const stored = await init.store.readValue(storeKey)
    const kept = stored === undefined ? undefined : (JSON.parse(Buffer.from(stored).toString()) as StoredRunStatus)
    return new DuplicatePeerGuard(init, { id: init.id, chosenHeard: 0, chosen: 0, standing: 'alone', ...kept })
  }

  get id(): string {
    return this.#own.id
  }

  get standing(): DuplicatePeerStatus {
    return this.#own.standing
  }

  describe(): AnnouncedProcessInfo {
    const { id, chosen, other } = this.#own
    if (other !== undefined) this.#acknowledgedRuns.add(other)
    return {
      id,
      startedMs: this.#startedMs(),
      chosen,
      refusesCommands: isReadOnlyDuplicatePeer(this.#own),
      ...omitUndefined({ other })
    }
  }

  /** Handles an announcement from a duplicate of this peer. @returns whether this process must reply with its own announcement */
  handleDuplicate(run: AnnouncedProcessInfo): boolean {
    const before = this.#own
    this.#own = handleDuplicatePeerAnnouncement(before, run, this.#startedMs())
    const { standing } = this.#own
    if (standing !== before.standing) {
      this.#init.log.warn({ standing, before: before.standing, copy: run.id }, 'a copy of this peer runs')
      this.#persist().catch((thrown: unknown) =>
        this.#init.log.warn({ cause: messageOf(thrown) }, 'could not store which copy of this peer takes commands')
      )
      this.#init.onChange?.(this.describeProblem())
    }
    if (standing === 'dismissed') return false
    // Stop replying once both copies of the peer have acknowledged each other. Otherwise they would reply to each other forever.
    return !(standing === 'second' && run.other === this.#own.id && this.#acknowledgedRuns.has(run.id))
  }

  /**
   * Records the operator's choice: among the copies of a duplicated peer, this one accepts commands. The choice is stored before the
   * promise resolves. @returns false if no other copy is known
   */
  async chooseThisCopy(): Promise<boolean> {
    if (this.#own.standing === 'alone') return false
    this.#own = markAsChosenByOperator(this.#own)
    await this.#persist()
    this.#init.log.info({ chosen: this.#own.chosen }, 'the operator has chosen this copy of the peer')
    this.#init.onChange?.(this.describeProblem())
    return true
  }

  /** Returns the error with which this process refuses commands, or undefined if it accepts them. */
  findCommandRejection(): CallError | undefined {
    if (!isReadOnlyDuplicatePeer(this.#own)) return undefined
    const message =
      'this peer is a copy of another running peer, so it takes no commands until the operator chooses one of the two'
    return new CallError('Copied', { message, retryAfterMs })
  }

  /** Returns a message that tells the operator what to do, or undefined if no other copy of this peer is known. */
  describeProblem(): string | undefined {
    return problems[this.#own.standing]
  }

  #startedMs(): number {
    return Math.max(0, Math.round(this.#init.startedMs()))
  }

  /** Stores which copy of the peer the operator has chosen to keep. Writes are serialized, because the store may reorder concurrent writes. */
  #persist(): Promise<void> {
    return this.#serialize(() => {
      const { chosen, standing } = this.#own
      // If a peer runs twice, only the copy that refuses commands must remember its status across a restart. The copy that accepts commands
      // stores the status `alone`, and looks for other copies again after a restart.
      const kept: StoredRunStatus = { chosen, standing: isReadOnlyDuplicatePeer(this.#own) ? standing : 'alone' }
      return this.#init.store.writeValue(storeKey, Buffer.from(JSON.stringify(kept)))
    })
  }
}

const remedy = 'Stop one of the two permanently, then run `instar resume --local` at the other one.'

const problems: Readonly<Record<DuplicatePeerStatus, string | undefined>> = {
  alone: undefined,
  first: `A copy of this peer runs, with the same identity and its own state. This peer started first, so it accepts calls that change the state; the copy refuses them. ${remedy}`,
  second: `This peer is a copy of another running peer, with the same identity and its own state. It started later, so it takes no commands. ${remedy}`,
  dismissed:
    'The operator has chosen another copy of this peer, so this one takes no commands: stop it permanently. `instar resume --local` would choose this one instead.'
}

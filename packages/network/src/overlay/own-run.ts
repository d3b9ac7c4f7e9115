import {
  defined,
  CallError,
  chooseRun,
  refusesCommands,
  handleDuplicateRun,
  messageOf,
  type OwnRun,
  type Run,
  type CopyStanding
} from '@instar/core'
import pLimit from 'p-limit'
import type { Logger } from 'pino'
import type { Store } from '../store/store.js'

export interface RunRecordInit {
  readonly store: Pick<Store, 'readValue' | 'writeValue'>
  /** The start time of this process; see {@link Run}. The value changes if the clock is corrected later. */
  readonly startedMs: () => number
  /** 16 random hexadecimal digits, new at each start. */
  readonly id: string
  readonly log: Logger
  /** Runs when information about duplicates of this peer changes, so that the status can be updated. */
  readonly onChange?: (problem: string | undefined) => void
}

const key = 'run'
const retryAfterMs = 10_000

type Kept = Pick<OwnRun, 'chosen' | 'standing'>

/**
 * Handles duplicates of this peer: processes that share its identity because its data directory was copied. Only one copy accepts commands,
 * and that choice survives restarts.
 */
export class RunRecord {
  readonly #init: RunRecordInit
  #own: OwnRun
  readonly #named = new Set<string>()
  readonly #inTurn = pLimit(1)

  private constructor(init: RunRecordInit, own: OwnRun) {
    this.#init = init
    this.#own = own
  }

  static async open(init: RunRecordInit): Promise<RunRecord> {
    const stored = await init.store.readValue(key)
    const kept = stored === undefined ? undefined : (JSON.parse(Buffer.from(stored).toString()) as Kept)
    return new RunRecord(init, { id: init.id, chosenHeard: 0, chosen: 0, standing: 'alone', ...kept })
  }

  get id(): string {
    return this.#own.id
  }

  get standing(): CopyStanding {
    return this.#own.standing
  }

  describe(): Run {
    const { id, chosen, other } = this.#own
    if (other !== undefined) this.#named.add(other)
    return {
      id,
      startedMs: this.#startedMs(),
      chosen,
      refusesCommands: refusesCommands(this.#own),
      ...defined({ other })
    }
  }

  /** Handles an announcement from a duplicate of this peer. @returns whether this process must reply with its own announcement */
  meet(run: Run): boolean {
    const before = this.#own
    this.#own = handleDuplicateRun(before, run, this.#startedMs())
    const { standing } = this.#own
    if (standing !== before.standing) {
      this.#init.log.warn({ standing, before: before.standing, copy: run.id }, 'a copy of this peer runs')
      this.#keep().catch((thrown: unknown) =>
        this.#init.log.warn({ cause: messageOf(thrown) }, 'could not store which copy of this peer takes commands')
      )
      this.#init.onChange?.(this.problem())
    }
    if (standing === 'dismissed') return false
    // Stop replying once both copies of the peer have acknowledged each other. Otherwise they would reply to each other forever.
    return !(standing === 'second' && run.other === this.#own.id && this.#named.has(run.id))
  }

  /**
   * Records the operator's choice: among the copies of a duplicated peer, this one accepts commands. The choice is stored before the
   * promise resolves. @returns false if no other copy is known
   */
  async choose(): Promise<boolean> {
    if (this.#own.standing === 'alone') return false
    this.#own = chooseRun(this.#own)
    await this.#keep()
    this.#init.log.info({ chosen: this.#own.chosen }, 'the operator has chosen this copy of the peer')
    this.#init.onChange?.(this.problem())
    return true
  }

  /** Returns the error with which this process refuses commands, or undefined if it accepts them. */
  refusal(): CallError | undefined {
    if (!refusesCommands(this.#own)) return undefined
    const message =
      'this peer is a copy of another running peer, so it takes no commands until the operator chooses one of the two'
    return new CallError('Copied', { message, retryAfterMs })
  }

  /** Returns a message that tells the operator what to do, or undefined if no other copy of this peer is known. */
  problem(): string | undefined {
    return problems[this.#own.standing]
  }

  #startedMs(): number {
    return Math.max(0, Math.round(this.#init.startedMs()))
  }

  /** Stores which copy of the peer the operator has chosen to keep. Writes are serialized, because the store may reorder concurrent writes. */
  #keep(): Promise<void> {
    return this.#inTurn(() => {
      const { chosen, standing } = this.#own
      // Only a copy that refuses commands must remember its status across a restart. A copy that accepts commands is stored as `alone`, and
      // looks for other copies again after a restart.
      const kept: Kept = { chosen, standing: refusesCommands(this.#own) ? standing : 'alone' }
      return this.#init.store.writeValue(key, Buffer.from(JSON.stringify(kept)))
    })
  }
}

const choice = 'Stop one of the two permanently, then run `instar resume --local` at the other one.'

const problems: Readonly<Record<CopyStanding, string | undefined>> = {
  alone: undefined,
  first: `A copy of this peer runs, with the same identity and its own state. This peer started first, so it accepts calls that change the state; the copy refuses them. ${choice}`,
  second: `This peer is a copy of another running peer, with the same identity and its own state. It started later, so it takes no commands. ${choice}`,
  dismissed:
    'The operator has chosen another copy of this peer, so this one takes no commands: stop it permanently. `instar resume --local` would choose this one instead.'
}

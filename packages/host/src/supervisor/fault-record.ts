import { setNewest } from '@instar/core'
import type { FacadeDescription } from '@instar/simulator-runtime/host'
import type { ProgramOutput } from '../program/program-commands.js'

/** A failure of one method at one version, for `instar why`. Repeated failures of the same kind are counted. */
export interface Fault {
  readonly className: string
  readonly revision: number
  readonly role: FacadeDescription['role'] | undefined
  /** The name of the failed method, or an empty string if unknown. */
  readonly method: string
  /** The error code that the callers got, or the way in which the host process ended. */
  readonly kind: string
  readonly count: number
  readonly lastWallMs: number
  readonly cause: string
  readonly caller?: string
}

/** When the record is full, the oldest failure is dropped. */
const faultsMax = 50

/** Records the failures since the peer started. The record survives restarts of the host process. */
export class FaultRecord {
  /** The last lines of the program or migration that failed last. */
  output: ProgramOutput | undefined
  readonly #wallMs: () => number
  readonly #faults = new Map<string, Fault>()

  constructor(wallMs: () => number) {
    this.#wallMs = wallMs
  }

  add(fault: Omit<Fault, 'count' | 'lastWallMs'>): void {
    const key = `${fault.revision} ${fault.method} ${fault.kind}`
    const count = (this.#faults.get(key)?.count ?? 0) + 1
    setNewest(this.#faults, key, { ...fault, count, lastWallMs: this.#wallMs() }, faultsMax)
  }

  /** Returns the newest failure first. */
  list(): readonly Fault[] {
    return [...this.#faults.values()].reverse()
  }
}

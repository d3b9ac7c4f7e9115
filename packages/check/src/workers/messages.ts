import type { Examined, Unit } from '../examiner.js'
import type { CheckFailure } from '../report.js'

export interface Modules {
  readonly versions: readonly string[]
  readonly specifications: readonly string[]
}

/** The first message to a worker, which is a process that runs generated tests. */
export interface WorkerData {
  readonly modules: Modules
  readonly seed: number
  /** The folder in which the worker creates the states. */
  readonly folder: string
}

/** What the specifications cover. */
export interface Specified {
  /** The versions that have no specification. */
  readonly unspecified: readonly number[]
  readonly hasNetwork: boolean
}

export type Request = { readonly id: number; readonly what: 'examine' | 'explain'; readonly unit: Unit }

export type Reply =
  | { readonly ready: Specified }
  /** The worker could not start. The value is an error message for the author. */
  | { readonly unusable: string }
  /** The worker is exiting, because the checked code threw this error outside of any call. */
  | { readonly uncaught: string }
  | { readonly id: number; readonly examined: Examined }
  | { readonly id: number; readonly failure?: CheckFailure }
  | { readonly id: number; readonly error: string }

export interface FromWorker {
  readonly reply: Reply
  /** The forbidden actions that the checked code attempted. */
  readonly attempts: readonly string[]
}

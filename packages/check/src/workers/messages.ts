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

export type Request = { readonly what: 'examine' | 'explain'; readonly unit: Unit }

/** The process answers its {@link WorkerData} first, and then one request at a time. */
export type Reply =
  | { readonly answer: Specified | Examined | CheckFailure | undefined }
  /** The worker could not start. The value is an error message for the author. */
  | { readonly unusable: string }
  /** The worker is exiting, because the checked code threw this error outside of any call. */
  | { readonly uncaught: string }
  | { readonly error: string }

export interface FromWorker {
  readonly reply: Reply
  /** The forbidden actions that the checked code attempted. */
  readonly attempts: readonly string[]
}

import { InstarError, messageOf } from '@instar/core'
import type { Transform } from '../../definition/define-upgrade.js'
import { BuildAccess, OldAccess } from '../build/build-access.js'
import { Cursor } from '../build/cursor.js'
import type { StateMapping } from '../build/state-mapping.js'
import { MappingRun } from '../build/mapping-run.js'
import { withCopyOf } from '../directory/copy-directory.js'
import { syncDirectory } from '../directory/directories.js'
import { partsOf, type Database } from '../state/merged-entries.js'
import { prefixRange, View } from '../state/view.js'
import { stateError } from './database.js'
import { machineFaultIn } from './machine-fault.js'
import { prefixOf } from './spaces.js'

export interface TransformRun {
  readonly db: Database
  readonly directory: string
  readonly work: TransformWork
  readonly name: string
  readonly timeMs: number
  readonly signal: AbortSignal
  readonly onRead: (entries: number) => void
  readonly onAccess?: (() => void) | undefined
}

/** Reads the old state and writes the new one. */
export type TransformWork = (states: {
  readonly old: OldAccess
  readonly built: BuildAccess
  readonly signal: AbortSignal
}) => Promise<void>

/** Prepares a transform function for {@link runTransform}. The function gets the whole old state at once (R13, R14). */
export function whole(
  transform: Transform,
  spaces: { readonly old: string; readonly future: string; readonly new: string; readonly past: string },
  directories: { readonly old: string | undefined; readonly new: string | undefined }
): TransformWork {
  return async ({ old, built, signal }) => {
    const run = async (copy: string | undefined): Promise<void> =>
      transform({
        get oldState() {
          assertKind('old', 'managed', directories.old)
          return new View(old, prefixOf(spaces.old))
        },
        get oldDirectory() {
          return assertKind('old', 'directory', copy)
        },
        futureState: new View(old, prefixOf(spaces.future)),
        get newState() {
          assertKind('new', 'managed', directories.new)
          return new View(built, prefixOf(spaces.new))
        },
        get newDirectory() {
          return assertKind('new', 'directory', directories.new)
        },
        pastState: new View(built, prefixOf(spaces.past)),
        signal
      })
    await withCopyOf(directories.old, signal, run)
    if (directories.new !== undefined) await syncDirectory(directories.new, signal)
  }
}

/**
 * Throws if the transform accesses the wrong kind of storage: the database of a class that uses files, or the reverse. Without this check,
 * the transform would read an empty state, or write a state that is never used.
 */
export function assertKind(which: 'old' | 'new', kind: 'managed' | 'directory', directory: string | undefined): string {
  if ((directory === undefined) === (kind === 'managed')) return directory ?? ''
  throw new TypeError(
    directory === undefined
      ? `the ${which} class has managed state: use ${which}State`
      : `the ${which} class keeps its state in files: use ${which}Directory`
  )
}

/** Converts all entries while calls are paused. Used if the new state was not built in advance, for example in a multi-version upgrade. */
export function entryByEntry(stateMapping: StateMapping): TransformWork {
  return async ({ old, built }) => {
    const run = new MappingRun({ stateMapping, read: key => old.read(key), built })
    for (const [key, value] of stateMapping.initial.entries) built.gather(key, value)
    const cursor = new Cursor(stateMapping.sources)
    for (const prefix of stateMapping.sources) {
      for await (const part of partsOf(old.entries(prefixRange(prefix), false, -1))) {
        for (const [key, value] of part) {
          await run.map(key, value, cursor.isBehind)
          cursor.mapped(key)
        }
        if (built.isFull) await built.flush()
      }
      cursor.next()
    }
  }
}

/**
 * Runs a transform to completion and stores its result. The transform can be stopped at any time and restarted from the beginning (R13).
 * That is safe because the old state never changes, and the new state is not in use yet.
 *
 * @throws InstarError TransformFailed, TransformTimeout, DiskFull, Stopped
 */
export async function runTransform(run: TransformRun): Promise<void> {
  const { db, name } = run
  let over: InstarError | undefined
  const assertOpen = (): void => {
    if (over !== undefined) throw over
    run.onAccess?.()
  }
  const controller = new AbortController()
  let unread: { readonly error: unknown } | undefined
  const old = new OldAccess(db, assertOpen, run.onRead, error => {
    // Ignore errors after the end of the transform.
    if (over === undefined) unread ??= { error }
  })
  const built = new BuildAccess(db, assertOpen)
  const { promise: stopped, reject } = Promise.withResolvers<never>()
  const stop = (error: InstarError): void => {
    over = error
    controller.abort(error)
    reject(error)
  }
  const overrun = (): void =>
    stop(
      new InstarError(
        'TransformTimeout',
        `The transform to ${name} took longer than ${run.timeMs} ms. The old state is unchanged.`
      )
    )
  const abandon = (): void => stop(new InstarError('Stopped', `The transform to ${name} was stopped.`))
  const timer = setTimeout(overrun, run.timeMs)
  run.signal.addEventListener('abort', abandon, { once: true })
  if (run.signal.aborted) abandon()
  try {
    const done = run.work({ old, built, signal: controller.signal })
    await Promise.race([done, stopped])
    if (unread !== undefined) throw unread.error
    await built.flush()
  } catch (error) {
    throw explained(over ?? unread?.error ?? error, run)
  } finally {
    over ??= new InstarError('Stopped', `The transform to ${name} has ended.`)
    clearTimeout(timer)
    run.signal.removeEventListener('abort', abandon)
    // `stopped` may still reject later. The handler here prevents an unhandled rejection.
    stopped.catch(() => undefined)
  }
}

function explained(error: unknown, run: TransformRun): InstarError {
  if (error instanceof InstarError) return error
  const fault = machineFaultIn(error)
  if (fault !== undefined) return stateError(fault, run.directory)
  return new InstarError(
    'TransformFailed',
    `The transform to ${run.name} threw: ${messageOf(error)}. The old state is unchanged.`,
    { cause: error }
  )
}

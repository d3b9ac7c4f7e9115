import { InstarError, messageOf, raiseWords } from '@instar/core'
import { BuildAccess, OldAccess } from '../build/build-access.js'
import { Cursor } from '../build/cursor.js'
import type { StateMapping } from '../build/state-mapping.js'
import { MappingRun } from '../build/mapping-run.js'
import type { HostRuntimeInit } from '../host-types.js'
import type { RecordInit } from './record.js'
import type { Access } from '../state/access.js'
import { partsOf } from '../state/merged-entries.js'
import { prefixRange, View } from '../state/view.js'
import { stateError, machineFaultIn } from '../state/database.js'
import { prefixOf } from '../state/spaces.js'

/** A function that reads the old state and writes the new one. An entry-by-entry transform resolves with its `MappingRun`. */
export type TransformWork = (states: {
  readonly old: OldAccess
  readonly built: BuildAccess
  readonly signal: AbortSignal
}) => Promise<unknown>

export function viewOf(access: Access, space: string): View {
  return new View(access, prefixOf(space))
}

/**
 * Returns a transform that converts all entries while calls are paused. It is used if the new state was not built in advance, for example
 * in a multi-version upgrade.
 */
export function entryByEntry(stateMapping: StateMapping): TransformWork {
  return async ({ old, built }) => {
    const run = new MappingRun({ stateMapping, read: key => old.read(key), built })
    for (const [key, value] of stateMapping.initial.entries) built.gather(key, value)
    const cursor = new Cursor(stateMapping.sources)
    for (const prefix of stateMapping.sources) {
      for await (const part of partsOf(old.all(prefixRange(prefix)))) {
        for (const [key, value] of part) {
          await run.map(key, value, cursor.isBehind)
          cursor.mapped(key)
        }
        if (built.isFull) await built.flush()
      }
      cursor.next()
    }
    return run
  }
}

/**
 * Runs a transform to completion and stores its result. The transform can be stopped at any time and restarted from the beginning (R13).
 * That is safe because the old state never changes, and the new state is not in use yet.
 *
 * @throws InstarError TransformFailed, TransformTimeout, DiskFull, Stopped
 */
export async function runTransform(
  init: RecordInit & Pick<HostRuntimeInit, 'onProgress'>,
  to: number,
  name: string,
  work: TransformWork
): Promise<MappingRun | undefined> {
  const { db, signal } = init
  const { transformMs } = init.plan.limits
  let done = 0
  const onRead = (entries: number): void => init.onProgress({ stage: 'transforming', to, done: (done += entries) })
  onRead(0)
  let over: InstarError | undefined
  const assertOpen = (): void => {
    if (over !== undefined) throw over
  }
  const controller = new AbortController()
  let unread: { readonly error: unknown } | undefined
  const onUnread = (error: unknown): void => {
    // Ignore errors after the end of the transform.
    if (over === undefined) unread ??= { error }
  }
  const old = new OldAccess(db, onUnread, assertOpen, onRead)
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
        `The transform to ${name} took longer than ${transformMs} ms ${raiseWords('transformMs')}. The old state is unchanged.`
      )
    )
  const abandon = (): void => stop(new InstarError('Stopped', `The transform to ${name} was stopped.`))
  const timer = setTimeout(overrun, transformMs)
  signal.addEventListener('abort', abandon, { once: true })
  if (signal.aborted) abandon()
  try {
    const run = await Promise.race([work({ old, built, signal: controller.signal }), stopped])
    if (unread !== undefined) throw unread.error
    await built.flush()
    // Check the type, because an author's whole-state transform can return any value.
    return run instanceof MappingRun ? run : undefined
  } catch (error) {
    const cause = over ?? unread?.error ?? error
    if (cause instanceof InstarError) throw cause
    const fault = machineFaultIn(cause)
    if (fault !== undefined) throw stateError(fault, init.directory)
    const what = `The transform to ${name} threw: ${messageOf(cause)}. The old state is unchanged.`
    throw new InstarError('TransformFailed', what, { cause })
  } finally {
    over ??= new InstarError('Stopped', `The transform to ${name} has ended.`)
    clearTimeout(timer)
    signal.removeEventListener('abort', abandon)
    // `stopped` may still reject later. The handler here prevents an unhandled rejection.
    stopped.catch(() => undefined)
  }
}

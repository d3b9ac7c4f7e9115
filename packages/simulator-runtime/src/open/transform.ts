import { formatHintToRaiseTimeout, InstarError, messageOf, type CodeRef } from '@instar/formats'
import { NewStateAccessForTransform, OldStateAccessForTransform } from '../state/transform-access.js'
import { ConversionCursor } from '../build/cursor.js'
import type { KeyConflictRules, StateMapping } from '../build/state-mapping.js'
import { toBundleDefinition } from '../code/facade-code.js'
import type { EntriesTransform } from '../definition/entries.js'
import { EntryConverter, MappingKeyConflictError } from '../build/entry-converter.js'
import type { HostRuntimeInit } from '../host-types.js'
import type { HostDatabaseContext } from '../record/meta-record.js'
import type { StateAccess } from '../state/access.js'
import { iterateEntryChunks } from '../state/merged-entries.js'
import { PrefixedStateView, toPrefixKeyRange } from '../state/view.js'
import type { ByteKey } from '../state/write-layer.js'
import { findDiskOrSystemError, toStateDatabaseError } from '../state/database.js'
import { toKeySpacePrefix } from '../state/key-spaces.js'

/** A function that reads the old state and writes the new one. An entry-by-entry transform resolves with its `EntryConverter`. */
export type StateTransformTask = (states: {
  readonly old: OldStateAccessForTransform
  readonly built: NewStateAccessForTransform
  readonly signal: AbortSignal
  /** Fails the transform, even if its code catches the error of that read. */
  readonly onReadError: (error: unknown) => void
}) => Promise<unknown>

export function createKeySpaceView(access: StateAccess, space: string): PrefixedStateView {
  return new PrefixedStateView(access, toKeySpacePrefix(space))
}

/**
 * Returns a transform that converts all entries while calls are paused. It is used if the new state was not built in advance, for example
 * in a multi-version upgrade.
 */
export function createEntryByEntryTransform(stateMapping: StateMapping): StateTransformTask {
  return async ({ old, built }) => {
    const run = new EntryConverter({ stateMapping, read: key => old.read(key), built })
    for (const [key, value] of stateMapping.initial.entries) built.bufferWrite(key, value)
    const cursor = new ConversionCursor(stateMapping.sources)
    const contested: ByteKey[] = []
    for (const prefix of stateMapping.sources) {
      for await (const part of iterateEntryChunks(old.all(toPrefixKeyRange(prefix), stateMapping.skipped))) {
        for (const [key, value] of part) {
          try {
            await run.map(key, value, cursor.hasPassed)
          } catch (error) {
            if (!(error instanceof MappingKeyConflictError) || stateMapping.conflicts === undefined) throw error
            run.retract(key)
            contested.push(key)
          }
          cursor.advanceTo(key)
        }
        if (built.isFull) await built.flush()
      }
      cursor.advanceToNextSource()
    }
    if (stateMapping.conflicts !== undefined && contested.length > 0)
      await settleContestedKeys(run, stateMapping.conflicts, contested, { old, built })
    return run
  }
}

/** Converts the entries whose output another entry has taken. Of each two such entries, one is set aside. */
async function settleContestedKeys(
  run: EntryConverter,
  { toAsideKey, displaces }: KeyConflictRules,
  keys: readonly ByteKey[],
  { old, built }: Pick<Parameters<StateTransformTask>[0], 'old' | 'built'>
): Promise<void> {
  const setAside = (key: ByteKey): void => {
    run.retract(key)
    built.bufferWrite(toAsideKey(key), old.read(key) ?? null)
  }
  const settle = async (key: ByteKey): Promise<void> => {
    try {
      await run.map(key, old.read(key) as Buffer, () => true)
    } catch (error) {
      if (!(error instanceof MappingKeyConflictError)) throw error
      const isOwner = await displaces(error, old)
      setAside(isOwner ? error.owner : key)
      if (isOwner) await settle(key)
    }
  }
  // The decision runs the author's code, which may look values up in the state that was just built.
  await built.flush()
  for (const key of keys) {
    await settle(key)
    if (built.isFull) await built.flush()
  }
}

/** Loads the entry-by-entry transform of the upgrade that a rollback undoes. Returns `undefined` if that upgrade has none. */
export async function loadForwardTransform(
  { load }: Pick<HostRuntimeInit, 'load'>,
  step: CodeRef | undefined
): Promise<EntriesTransform | undefined> {
  const definition = step && toBundleDefinition(await load(step))
  return definition?.instar === 'upgrade' ? definition.entries : undefined
}

/**
 * Runs a transform to completion and stores its result. The transform can be stopped at any time and restarted from the beginning (R13).
 * That is safe because the old state never changes, and the new state is not in use yet.
 *
 * @throws InstarError TransformFailed, TransformTimeout, DiskFull, Stopped
 */
export async function runTransform(
  init: HostDatabaseContext & Pick<HostRuntimeInit, 'onProgress'>,
  to: number,
  name: string,
  work: StateTransformTask
): Promise<EntryConverter | undefined> {
  const { db, signal } = init
  const { transformMs } = init.plan.limits
  let done = 0
  const onRead = (entries: number): void => init.onProgress({ stage: 'transforming', to, done: (done += entries) })
  onRead(0)
  let endError: InstarError | undefined
  const assertOpen = (): void => {
    if (endError !== undefined) throw endError
  }
  const controller = new AbortController()
  let readFailure: { readonly error: unknown } | undefined
  const onUnread = (error: unknown): void => {
    // Record only the first read error, and ignore errors that occur after the transform has ended.
    if (endError === undefined) readFailure ??= { error }
  }
  const old = new OldStateAccessForTransform(db, onUnread, assertOpen, onRead)
  const built = new NewStateAccessForTransform(db, assertOpen)
  const { promise: stopped, reject } = Promise.withResolvers<never>()
  const stop = (error: InstarError): void => {
    endError = error
    controller.abort(error)
    reject(error)
  }
  const overrun = (): void =>
    stop(
      new InstarError(
        'TransformTimeout',
        `The transform to ${name} took longer than ${transformMs} ms ${formatHintToRaiseTimeout('transformMs')}. The old state is unchanged.`
      )
    )
  const abandon = (): void => stop(new InstarError('Stopped', `The transform to ${name} was stopped.`))
  const timer = setTimeout(overrun, transformMs)
  signal.addEventListener('abort', abandon, { once: true })
  if (signal.aborted) abandon()
  try {
    const run = await Promise.race([work({ old, built, signal: controller.signal, onReadError: onUnread }), stopped])
    if (readFailure !== undefined) throw readFailure.error
    await built.flush()
    // Check the type, because an author's whole-state transform can return any value.
    return run instanceof EntryConverter ? run : undefined
  } catch (error) {
    const cause = endError ?? readFailure?.error ?? error
    if (cause instanceof InstarError) throw cause
    const fault = findDiskOrSystemError(cause)
    if (fault !== undefined) throw toStateDatabaseError(fault, init.directory)
    const what = `The transform to ${name} threw: ${messageOf(cause)}. The old state is unchanged.`
    throw new InstarError('TransformFailed', what, { cause })
  } finally {
    endError ??= new InstarError('Stopped', `The transform to ${name} has ended.`)
    clearTimeout(timer)
    signal.removeEventListener('abort', abandon)
    // `stopped` may still reject later. The handler here prevents an unhandled rejection.
    stopped.catch(() => undefined)
  }
}

import { omitUndefined } from '@instar/formats'
import type {
  Contract,
  EntriesTransform,
  EntryTransform,
  MappedEntry,
  MappingWrites,
  ObjectContext,
  ReverseDefinition,
  ReverseEntry,
  ReverseStates,
  ReverseTransform,
  SimulationDefinition,
  Transform,
  TransformStates
} from '@instar/simulator-runtime'
import { compileCollections, type CollectionTypes } from '@instar/simulator-runtime/internal'
import { areEqualValues, formatValueShort } from '../plain-values.js'
import { MemoryState, type StateViews } from '../reference/memory-state.js'
import type { TranslatedCall } from '../reference/equivalent-calls.js'
import { createViolationError, ViolationError } from '../violation.js'
import type { VersionDefinitions, VersionsUnderTest } from '../versions.js'
import type { ExecutionRecorder, InstrumentedClassInfo } from './execution-recorder.js'

type AnyClass = new (...args: never[]) => object

/** The collections of the two classes of an upgrade. */
type UpgradeCollections = Readonly<Record<'old' | 'new', CollectionTypes>>

/** Returns the same versions, but with classes that report every call to the recorder. */
export function instrumentVersions(
  { versions, revisions, classes, specifications }: VersionsUnderTest,
  recorder: ExecutionRecorder
): VersionDefinitions {
  return versions.map((definition, i): VersionDefinitions[number] => {
    const revision = revisions[i] ?? i + 1
    if (definition.instar === 'class') return instrumentClass(definition, i + 1, revision, recorder)
    const all = [...classes.keys()]
    const from = all[all.indexOf(revision) - 1] ?? revision
    const isSpecified = specifications.has(revision)
    const { future, past, transform, entries, map, reverse } = definition
    const [older, newer] = [definition.from, definition.to.contract]
    const types = {
      old: compileCollections(definition.oldCollections),
      new: compileCollections(definition.to.collections)
    }
    return {
      ...definition,
      to: instrumentClass(definition.to, i + 1, revision, recorder),
      ...omitUndefined({
        transform: transform && withPrecheck(transform, recorder, states => checkTransform(transform, states, types)),
        entries: entries && instrumentEntries(entries, recorder),
        reverse: reverse && instrumentReverse(reverse, types, recorder),
        map: map && instrumentEntryConverter(map, ['new'], recorder),
        future:
          future && instrumentSimulation(future, newer, older, { revision, delegate: from, isSpecified }, recorder),
        past:
          past &&
          instrumentSimulation(past, older, newer, { revision: from, delegate: revision, isSpecified }, recorder)
      })
    }
  }) as unknown as VersionDefinitions
}

function instrumentReverse(
  { transform, entries, ...rest }: ReverseDefinition,
  types: UpgradeCollections,
  recorder: ExecutionRecorder
): ReverseDefinition {
  const observed = (reverse: ReverseEntry): ReverseEntry => instrumentEntryConverter(reverse, ['old'], recorder)
  const { entries: ofObject, pastEntries } = entries ?? {}
  return {
    ...rest,
    ...omitUndefined({
      transform:
        transform && withPrecheck(transform, recorder, states => checkReverseTransform(transform, states, types)),
      entries: ofObject && {
        entries: observed(ofObject),
        ...omitUndefined({ pastEntries: pastEntries && observed(pastEntries) })
      }
    })
  }
}

function instrumentEntries(
  { entries, futureEntries, ...rest }: EntriesTransform,
  recorder: ExecutionRecorder
): EntriesTransform {
  const observed = (transform: EntryTransform): EntryTransform =>
    instrumentEntryConverter(transform, ['new', 'past'], recorder)
  return {
    ...rest,
    entries: observed(entries),
    ...omitUndefined({ futureEntries: futureEntries && observed(futureEntries) })
  }
}

/**
 * Wraps a function that converts one entry, so that each conversion is checked for determinism.
 * @param written the states to which the function writes
 */
function instrumentEntryConverter<States extends object>(
  convert: (entry: MappedEntry, states: States) => void | Promise<void>,
  written: ReadonlyArray<'old' | 'new' | 'past'>,
  recorder: ExecutionRecorder
): typeof convert {
  return withPrecheck(convert, recorder, (entry, states) =>
    checkEntryConversion(entry, stateOf => {
      const views = written.flatMap((side): Array<[string, object]> => {
        const [state, option] = [stateOf(side), `${side}Collections`]
        const names = Object.keys((states as Record<string, object | undefined>)[option] ?? {})
        return [
          [`${side}State`, state],
          [option, Object.fromEntries(names.map(name => [name, state.sublevel(name)]))]
        ]
      })
      return convert(entry, { ...states, ...Object.fromEntries(views) })
    })
  )
}

/**
 * Wraps an author's function, so that a check runs before each call. A violation is stored in the recorder, and does not interrupt the
 * running code.
 */
function withPrecheck<Args extends unknown[]>(
  run: (...args: Args) => void | Promise<void>,
  recorder: ExecutionRecorder,
  check: (...args: Args) => Promise<void>
): (...args: Args) => Promise<void> {
  return async (...args) => {
    await check(...args).catch((error: unknown) => {
      if (!(error instanceof ViolationError)) throw error
      recorder.flaw ??= error.flaw
    })
    return run(...args)
  }
}

function instrumentClass<T extends { readonly contract: Contract; readonly implementation: AnyClass }>(
  definition: T,
  version: number,
  revision: number,
  recorder: ExecutionRecorder
): T {
  const { contract, implementation } = definition
  const place = { role: `the class of version ${version}`, revision, instead: false }
  return { ...definition, implementation: createRecordingSubclass(implementation, contract, place, recorder) }
}

function instrumentSimulation(
  definition: SimulationDefinition,
  serves: Contract,
  delegate: Contract,
  place: { readonly revision: number; readonly delegate: number; readonly isSpecified: boolean },
  recorder: ExecutionRecorder
): SimulationDefinition {
  const { revision } = place
  const role = `the ${revision < place.delegate ? 'past' : 'future'} simulation object of version ${revision}`
  const implementation = createRecordingSubclass(
    definition.implementation,
    serves,
    { role, revision, instead: false },
    recorder
  )
  const prototype = definition.implementation.prototype as Record<string, unknown>
  const isCompared = definition.model === 'twin' && !place.isSpecified
  for (const method of Object.keys(delegate.methods)) {
    const shadow = prototype[`$${method}`]
    if (typeof shadow !== 'function') continue
    const name = describeMethod(prototype, `$${method}`, role)
    defineMethod(implementation, `$${method}`, function (this: object, call: unknown) {
      const run = (): Promise<unknown> =>
        recorder.recordShadowCalls(revision, () =>
          recorder.runAndRecordThrower(name, () => (shadow as (call: unknown) => unknown).call(this, call))
        )
      const ctx = contexts.get(this)
      if (!isCompared || ctx === undefined) return run()
      const copyState = () => MemoryState.fromContext(ctx, compileCollections(definition.collections))
      return recordShadowRun(revision, method, copyState, run, recorder)
    })
  }
  const { instead } = definition
  if (instead === undefined) return { ...definition, implementation }
  const behind = { role, revision: place.delegate, instead: true }
  return { ...definition, implementation, instead: createRecordingSubclass(instead, delegate, behind, recorder) }
}

async function recordShadowRun(
  revision: number,
  method: string,
  copyState: () => Promise<MemoryState>,
  run: () => Promise<unknown>,
  recorder: ExecutionRecorder
): Promise<unknown> {
  const before = await copyState()
  const result = await run()
  if (Array.isArray(result)) {
    const after = await copyState()
    recorder.shadowRuns.push({ revision, method, calls: result as readonly TranslatedCall[], before, after })
  }
  return result
}

/** The `ctx` of each instance of an author's class. It cannot be stored in the instance, because instances are frozen. */
const contexts = new WeakMap<object, ObjectContext>()

function createRecordingSubclass<T extends AnyClass>(
  implementation: T,
  contract: Contract,
  place: InstrumentedClassInfo,
  recorder: ExecutionRecorder
): T {
  const Watched = class extends (implementation as unknown as new (ctx: ObjectContext) => object) {
    constructor(ctx: ObjectContext) {
      super(ctx)
      contexts.set(this, ctx)
    }
  } as unknown as T
  const prototype = implementation.prototype as Record<string, unknown>
  for (const [name, { kind }] of Object.entries(contract.methods)) {
    const method = prototype[name]
    if (typeof method !== 'function') continue
    const thrower = describeMethod(prototype, name, place.role)
    defineMethod(Watched, name, function (this: object, ...args: unknown[]) {
      const run = (): unknown =>
        recorder.runAndRecordThrower(thrower, () => (method as (...args: unknown[]) => unknown).apply(this, args))
      return recorder.isBusy(this) ? run() : recorder.recordMethodCall(place, name, kind === 'command', args, run, this)
    })
  }
  return Watched
}

/** Returns a method's name for messages. The name includes the class that defines the method, which can be a base class. */
function describeMethod(prototype: object, method: string, role: string): string {
  if (!Object.hasOwn(prototype, method)) return describeMethod(Object.getPrototypeOf(prototype) as object, method, role)
  const { name } = prototype.constructor
  return `${name === '' ? method : `${name}.${method}`} in ${role}`
}

function defineMethod(of: AnyClass, name: string, value: (this: object, ...args: never[]) => unknown): void {
  Object.defineProperty(of.prototype, name, { value })
}

interface TransformInputs {
  readonly old: MemoryState
  readonly future: MemoryState
  readonly types: UpgradeCollections
}

interface TransformOutput {
  readonly state: string
  readonly writes: number
}

const killPointsMax = 8

/**
 * Checks that a transform always builds the same state, even if it is killed at any write and then restarted (R13). The check runs in
 * memory, on the same states that the real transform will read.
 *
 * @throws ViolationError
 */
async function checkTransform(transform: Transform, states: TransformStates, types: UpgradeCollections): Promise<void> {
  const inputs = {
    types,
    old: await MemoryState.fromView(states.oldState),
    future: await MemoryState.fromView(states.futureState)
  }
  return assertTransformRepeatable(transform, inputs, 'the transform')
}

/** Checks a reverse transform in the same way as {@link checkTransform}. @throws ViolationError */
async function checkReverseTransform(
  reverse: ReverseTransform,
  states: ReverseStates,
  types: UpgradeCollections
): Promise<void> {
  const inputs = {
    types: { old: types.new, new: types.old },
    old: await MemoryState.fromView(states.newState),
    future: await MemoryState.fromView(states.pastState)
  }
  // Wrap the reverse transform as an ordinary transform, whose input is the new state instead of the old one.
  const turned: Transform = ({ oldState, futureState, newState, oldCollections, newCollections, signal }) =>
    reverse({
      newState: oldState,
      pastState: futureState,
      oldState: newState,
      oldCollections: newCollections,
      newCollections: oldCollections,
      signal
    })
  return assertTransformRepeatable(turned, inputs, 'the reverse transform')
}

async function assertTransformRepeatable(transform: Transform, inputs: TransformInputs, name: string): Promise<void> {
  const first = await runTransformInMemory(transform, inputs)
  // Ignore errors of the transform here, because a later step of the test reports them.
  if (first === undefined) return
  assertSameOutput(first, await runTransformInMemory(transform, inputs), name, 'when it is run twice')
  const stops = Math.min(first.writes, killPointsMax)
  for (let i = 0; i < stops; i++) {
    const stop = Math.floor((i * first.writes) / stops)
    await runTransformInMemory(transform, inputs, stop)
    assertSameOutput(
      first,
      await runTransformInMemory(transform, inputs),
      name,
      `when it is run again after it was stopped at write ${stop + 1}`
    )
  }
}

function assertSameOutput(
  expected: TransformOutput,
  actual: TransformOutput | undefined,
  name: string,
  when: string
): void {
  if (actual?.state === expected.state) return
  if (actual === undefined) throw createViolationError('transform', `${name} fails ${when}`)
  const lines = actual.state.split('\n')
  const before = expected.state.split('\n')
  throw createViolationError('transform', `${name} builds a different state ${when}`, {
    expected: before.filter(line => !lines.includes(line)).join(', ') || 'nothing more',
    actual: lines.filter(line => !before.includes(line)).join(', ') || 'nothing more'
  })
}

class SimulatedKillError extends Error {}

/**
 * Runs a transform in memory. Returns the state that it builds, or `undefined` if it throws.
 * @param stop the number of writes that succeed. All later writes fail, as if the process had been killed.
 */
async function runTransformInMemory(
  transform: Transform,
  inputs: TransformInputs,
  stop = Infinity
): Promise<TransformOutput | undefined> {
  let writes = 0
  const onWrite = (): void => {
    if (writes >= stop) throw new SimulatedKillError('the process was killed')
    writes++
  }
  const none = compileCollections(undefined)
  const old = inputs.old.inspect(inputs.types.old)
  const run = (next: StateViews, past: StateViews) =>
    transform({
      oldState: old.state,
      futureState: inputs.future.inspect(none).state,
      newState: next.state,
      pastState: past.state,
      oldCollections: old.collections,
      newCollections: next.collections,
      signal: new AbortController().signal
    })
  let past = new MemoryState()
  const buildPast = async (next: StateViews) =>
    (past = await MemoryState.build(none, each => run(next, each), { onWrite }))
  try {
    const built = await MemoryState.build(inputs.types.new, buildPast, { onWrite })
    return { state: `${built.dump()}\n— past —\n${past.dump()}`, writes }
  } catch (error) {
    if (error instanceof ViolationError) throw error
    return undefined
  }
}

/** Calls the author's function for one entry. Its writes go to the states that `stateOf` returns. */
type EntryConversion = (stateOf: (name: string) => MappingWrites) => void | Promise<void>

/**
 * Checks that converting the same entry twice gives the same result. A peer may convert an entry more than once while it builds a state
 * (§8).
 *
 * @throws ViolationError
 */
async function checkEntryConversion({ sublevel, key }: MappedEntry, convertEntry: EntryConversion): Promise<void> {
  const first = await collectWrites(convertEntry)
  const second = await collectWrites(convertEntry)
  // Ignore errors of the author's function here, because a later step of the test reports them.
  if (first === undefined || areEqualValues(first, second)) return
  throw createViolationError(
    'transform',
    `the mapping of ${formatValueShort([...sublevel, key])} gives other entries when it runs again`,
    {
      expected: formatValueShort(first),
      actual: formatValueShort(second)
    }
  )
}

/**
 * Runs the conversion of one entry, and returns the values that it writes. A key of the returned map consists of the state's name, the
 * entry's sublevels and the entry's own key.
 */
async function collectWrites(convertEntry: EntryConversion): Promise<ReadonlyMap<string, unknown> | undefined> {
  const writes = new Map<string, unknown>()
  const under = (prefix: readonly string[]): MappingWrites => ({
    put: async (key, value) => {
      writes.set(formatValueShort([...prefix, key]), structuredClone(value))
    },
    sublevel: name => under([...prefix, name])
  })
  try {
    await convertEntry(name => under([name]))
  } catch {
    return undefined
  }
  return writes
}

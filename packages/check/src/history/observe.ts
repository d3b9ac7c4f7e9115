import { defined } from '@instar/core'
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
  StateView,
  Transform,
  TransformStates
} from '@instar/simulator-runtime'
import { areEqual, show } from '../plain-values.js'
import { MemoryState } from '../reference/memory-state.js'
import type { Equivalent } from '../reference/equivalents.js'
import { Flawed, flawed } from '../flaw.js'
import type { Lineage, Versions } from '../versions.js'
import type { Place, Recorder } from './recorder.js'

type AnyClass = new (...args: never[]) => object

/** Returns the same versions, but with classes that report every call to the recorder. */
export function observe({ versions, revisions, classes, specifications }: Lineage, recorder: Recorder): Versions {
  return versions.map((definition, i): Versions[number] => {
    const revision = revisions[i] ?? i + 1
    if (definition.instar === 'class') return observeClass(definition, i + 1, revision, recorder)
    const all = [...classes.keys()]
    const from = all[all.indexOf(revision) - 1] ?? revision
    const isSpecified = specifications.has(revision)
    const { future, past, transform, entries, map, reverse } = definition
    const [older, newer] = [definition.from, definition.to.contract]
    return {
      ...definition,
      to: observeClass(definition.to, i + 1, revision, recorder),
      ...defined({
        transform: transform && examined(transform, recorder, states => examineTransform(transform, states)),
        entries: entries && observeEntries(entries, recorder),
        reverse: reverse && observeReverse(reverse, recorder),
        map: map && observeEntry(map, ['new'], recorder),
        future: future && observeSimulation(future, newer, older, { revision, delegate: from, isSpecified }, recorder),
        past:
          past && observeSimulation(past, older, newer, { revision: from, delegate: revision, isSpecified }, recorder)
      })
    }
  }) as unknown as Versions
}

function observeReverse({ transform, entries, ...rest }: ReverseDefinition, recorder: Recorder): ReverseDefinition {
  const observed = (reverse: ReverseEntry): ReverseEntry => observeEntry(reverse, ['old'], recorder)
  const { entries: ofObject, pastEntries } = entries ?? {}
  return {
    ...rest,
    ...defined({
      transform: transform && examined(transform, recorder, states => examineReverse(transform, states)),
      entries: ofObject && {
        entries: observed(ofObject),
        ...defined({ pastEntries: pastEntries && observed(pastEntries) })
      }
    })
  }
}

function observeEntries({ entries, futureEntries }: EntriesTransform, recorder: Recorder): EntriesTransform {
  const observed = (transform: EntryTransform): EntryTransform => observeEntry(transform, ['new', 'past'], recorder)
  return {
    entries: observed(entries),
    ...defined({ futureEntries: futureEntries && observed(futureEntries) })
  }
}

/**
 * Wraps a function that converts one entry, so that each conversion is checked for determinism.
 * @param written the states to which the function writes
 */
function observeEntry<States>(
  convert: (entry: MappedEntry, states: States) => void | Promise<void>,
  written: ReadonlyArray<'old' | 'new' | 'past'>,
  recorder: Recorder
): typeof convert {
  return examined(convert, recorder, (entry, states) =>
    examineMapping(entry, stateOf =>
      convert(entry, { ...states, ...Object.fromEntries(written.map(name => [`${name}State`, stateOf(name)])) })
    )
  )
}

/**
 * Wraps an author's function, so that a check runs before each call. A violation is stored in the recorder, and does not interrupt the
 * running code.
 */
function examined<Args extends unknown[]>(
  run: (...args: Args) => void | Promise<void>,
  recorder: Recorder,
  examine: (...args: Args) => Promise<void>
): (...args: Args) => Promise<void> {
  return async (...args) => {
    await examine(...args).catch((error: unknown) => {
      if (!(error instanceof Flawed)) throw error
      recorder.flaw ??= error.flaw
    })
    return run(...args)
  }
}

function observeClass<T extends { readonly contract: Contract; readonly implementation: AnyClass }>(
  definition: T,
  version: number,
  revision: number,
  recorder: Recorder
): T {
  const { contract, implementation } = definition
  const place = { role: `the class of version ${version}`, revision, instead: false }
  return { ...definition, implementation: watched(implementation, contract, place, recorder) }
}

function observeSimulation(
  definition: SimulationDefinition,
  serves: Contract,
  delegate: Contract,
  place: { readonly revision: number; readonly delegate: number; readonly isSpecified: boolean },
  recorder: Recorder
): SimulationDefinition {
  const { revision } = place
  const role = `the ${revision < place.delegate ? 'past' : 'future'} simulation object of version ${revision}`
  const implementation = watched(definition.implementation, serves, { role, revision, instead: false }, recorder)
  const prototype = definition.implementation.prototype as Record<string, unknown>
  const isCompared = definition.model === 'twin' && !place.isSpecified
  for (const method of Object.keys(delegate.methods)) {
    const shadow = prototype[`$${method}`]
    if (typeof shadow !== 'function') continue
    const name = nameOfMethod(prototype, `$${method}`, role)
    define(implementation, `$${method}`, function (this: object, call: unknown) {
      const run = (): Promise<unknown> =>
        recorder.shadow(revision, () =>
          recorder.attribute(name, () => (shadow as (call: unknown) => unknown).call(this, call))
        )
      const state = contexts.get(this)?.state
      return isCompared && state !== undefined ? recordShadowRun(revision, method, state, run, recorder) : run()
    })
  }
  const { instead } = definition
  if (instead === undefined) return { ...definition, implementation }
  const behind = { role, revision: place.delegate, instead: true }
  return { ...definition, implementation, instead: watched(instead, delegate, behind, recorder) }
}

async function recordShadowRun(
  revision: number,
  method: string,
  state: StateView,
  run: () => Promise<unknown>,
  recorder: Recorder
): Promise<unknown> {
  const before = await MemoryState.of(state)
  const answer = await run()
  if (Array.isArray(answer)) {
    const after = await MemoryState.of(state)
    recorder.shadowRuns.push({ revision, method, calls: answer as readonly Equivalent[], before, after })
  }
  return answer
}

/** The context of each instance of a class. It cannot be stored in the instance, because instances are frozen. */
const contexts = new WeakMap<object, ObjectContext>()

function watched<T extends AnyClass>(implementation: T, contract: Contract, place: Place, recorder: Recorder): T {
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
    const thrower = nameOfMethod(prototype, name, place.role)
    define(Watched, name, function (this: object, ...args: unknown[]) {
      const run = (): unknown =>
        recorder.attribute(thrower, () => (method as (...args: unknown[]) => unknown).apply(this, args))
      return recorder.isBusy(this) ? run() : recorder.run(place, name, kind === 'command', args, run, this)
    })
  }
  return Watched
}

/** Names a method by the class in which it is written, which can be a base class. */
function nameOfMethod(prototype: object, method: string, role: string): string {
  if (!Object.hasOwn(prototype, method)) return nameOfMethod(Object.getPrototypeOf(prototype) as object, method, role)
  const { name } = prototype.constructor
  return `${name === '' ? method : `${name}.${method}`} in ${role}`
}

function define(of: AnyClass, name: string, value: (this: object, ...args: never[]) => unknown): void {
  Object.defineProperty(of.prototype, name, { value })
}

interface Inputs {
  readonly old: MemoryState
  readonly future: MemoryState
}

interface Built {
  readonly state: string
  readonly writes: number
}

const stopsMax = 8

/**
 * Checks that a transform always builds the same state, even if it is killed at any write and then restarted (R13). The check runs in
 * memory, on the same states that the real transform will read.
 *
 * @throws ViolationError
 */
async function examineTransform(transform: Transform, states: TransformStates): Promise<void> {
  const inputs = { old: await MemoryState.of(states.oldState), future: await MemoryState.of(states.futureState) }
  return examine(transform, inputs, 'the transform')
}

/** Checks a reverse transform in the same way as {@link examineTransform}. @throws ViolationError */
async function examineReverse(reverse: ReverseTransform, states: ReverseStates): Promise<void> {
  const inputs = { old: await MemoryState.of(states.newState), future: await MemoryState.of(states.pastState) }
  // Wrap the reverse transform as an ordinary transform, whose input is the new state instead of the old one.
  const turned: Transform = ({ oldState, futureState, newState, signal }) =>
    reverse({ newState: oldState, pastState: futureState, oldState: newState, signal })
  return examine(turned, inputs, 'the reverse transform')
}

async function examine(transform: Transform, inputs: Inputs, name: string): Promise<void> {
  const first = await build(transform, inputs)
  // Ignore errors of the transform here, because a later step of the test reports them.
  if (first === undefined) return
  assertSame(first, await build(transform, inputs), name, 'when it is run twice')
  const stops = Math.min(first.writes, stopsMax)
  for (let i = 0; i < stops; i++) {
    const stop = Math.floor((i * first.writes) / stops)
    await build(transform, inputs, stop)
    assertSame(
      first,
      await build(transform, inputs),
      name,
      `when it is run again after it was stopped at write ${stop + 1}`
    )
  }
}

function assertSame(expected: Built, actual: Built | undefined, name: string, when: string): void {
  if (actual?.state === expected.state) return
  if (actual === undefined) throw flawed('transform', `${name} fails ${when}`)
  const lines = actual.state.split('\n')
  const before = expected.state.split('\n')
  throw flawed('transform', `${name} builds a different state ${when}`, {
    expected: before.filter(line => !lines.includes(line)).join(', ') || 'nothing more',
    actual: lines.filter(line => !before.includes(line)).join(', ') || 'nothing more'
  })
}

class Killed extends Error {}

/**
 * Runs a transform in memory. Returns the state that it builds, or `undefined` if it throws.
 * @param stop the number of writes that succeed. All later writes fail, as if the process had been killed.
 */
async function build(transform: Transform, inputs: Inputs, stop = Infinity): Promise<Built | undefined> {
  const built = { new: new MemoryState(), past: new MemoryState() }
  let writes = 0
  const onWrite = (): void => {
    if (writes >= stop) throw new Killed('the process was killed')
    writes++
  }
  const run = (newState: StateView): Promise<void> =>
    built.past.change(
      pastState =>
        transform({
          oldState: inputs.old.view(),
          futureState: inputs.future.view(),
          newState,
          pastState,
          signal: new AbortController().signal
        }),
      onWrite
    )
  try {
    await built.new.change(run, onWrite)
  } catch (error) {
    if (error instanceof Flawed) throw error
    return undefined
  }
  return { state: `${built.new.dump()}\n— past —\n${built.past.dump()}`, writes }
}

/** Calls the author's function for one entry. Its writes go to the states that `stateOf` returns. */
type AskEntry = (stateOf: (name: string) => MappingWrites) => void | Promise<void>

/**
 * Checks that converting the same entry twice gives the same result. A peer may convert an entry more than once while it builds a state
 * (§8).
 *
 * @throws ViolationError
 */
async function examineMapping({ sublevel, key }: MappedEntry, ask: AskEntry): Promise<void> {
  const first = await writesOf(ask)
  const second = await writesOf(ask)
  // Ignore errors of the author's function here, because a later step of the test reports them.
  if (first === undefined || areEqual(first, second)) return
  throw flawed('transform', `the mapping of ${show([...sublevel, key])} gives other entries when it runs again`, {
    expected: show(first),
    actual: show(second)
  })
}

/** Returns the written values, indexed by state name, sublevels and entry key. */
async function writesOf(ask: AskEntry): Promise<ReadonlyMap<string, unknown> | undefined> {
  const writes = new Map<string, unknown>()
  const under = (prefix: readonly string[]): MappingWrites => ({
    put: async (key, value) => {
      writes.set(show([...prefix, key]), structuredClone(value))
    },
    sublevel: name => under([...prefix, name])
  })
  try {
    await ask(name => under([name]))
  } catch {
    return undefined
  }
  return writes
}

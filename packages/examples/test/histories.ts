import type { ClassDefinition, UpgradeDefinition } from '@instar/simulator-runtime'
import { createTestObject, type TestObject } from '@instar/simulator-runtime/testing'
import * as fc from 'fast-check'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

export type Versions = readonly [ClassDefinition, ...UpgradeDefinition[]]

/** A reference model that computes the expected result of any call at any version (R9). */
export interface ReferenceModel {
  /** Returns the correct result, or `'Failed'` if the call must fail with that error. */
  call(version: number, method: string, args: readonly unknown[]): unknown
  /**
   * Removes the data that only this version can express. A peer loses that data if it stops serving the version before upgrading to it
   * (R22).
   */
  withdraw(version: number): void
}

export interface Example {
  readonly versions: Versions
  readonly reference: () => ReferenceModel
  readonly commands: (version: number) => fc.Arbitrary<Call>
  /** Returns queries that together show the complete state of a version. The test runs them after every step. */
  readonly queries: (version: number) => readonly Call[]
}

export type Call = readonly [method: string, ...args: unknown[]]

const events = ['introduce', 'withdraw', 'upgrade', 'retire', 'restart', 'crash'] as const
export type Event = (typeof events)[number]
/**
 * One step of a random history: an event or a call. A call step contains one call for each version, because the generator cannot know which
 * versions the peer will be serving.
 */
export type HistoryStep = { readonly event: Event } | { readonly at: number; readonly calls: readonly Call[] }

export function arbitraryHistories(
  example: Example,
  length: { minLength: number; maxLength: number }
): fc.Arbitrary<HistoryStep[]> {
  const calls = fc.tuple(...example.versions.map((_, i) => example.commands(i + 1)))
  const call = fc.record({ at: fc.nat(example.versions.length - 1), calls })
  // `introduce` is more frequent than other events, so that most calls happen while several versions are served.
  const event = fc.constantFrom(...events, 'introduce' as const, 'introduce' as const).map(event => ({ event }))
  return fc.array(fc.oneof({ weight: 8, arbitrary: call }, { weight: 1, arbitrary: event }), { ...length, size: 'max' })
}

/** Creates a history from events such as `upgrade`, and from calls such as `[2, 'getColor', 1]`. */
export function createHistory(...written: ReadonlyArray<Event | readonly [version: number, ...Call]>): HistoryStep[] {
  return written.map(each => {
    if (typeof each === 'string') return { event: each }
    const [version, ...call] = each
    return { at: version - 1, calls: Array.from({ length: version }, () => call) }
  })
}

/**
 * Runs a history, and compares every result with that of the reference model (R7, R8, R10).
 * @returns a transcript of the steps up to the first wrong result, or undefined if all results were correct
 */
export async function validateHistory(example: Example, history: readonly HistoryStep[]): Promise<string | undefined> {
  const { versions } = example
  const directory = await mkdtemp(join(tmpdir(), 'instar-history-'))
  const failures: string[] = []
  const object = await createTestObject({
    versions,
    directory,
    overrides: { onSimulationFailed: ({ cause }) => failures.push(cause) }
  })
  const reference = example.reference()
  const served = { low: 1, high: 1 }
  const transcript: string[] = []

  async function validateCall(version: number, [method, ...args]: Call): Promise<string | undefined> {
    const result = await object.call(version, method, args).catch((error: unknown) => (error as { code: unknown }).code)
    const line = `v${version}.${method}(${args.map(formatValue).join(', ')}) = ${formatValue(result)}`
    if (failures.length > 0) return `${line}: ${failures.join(', ')}`
    if (result === 'Disallowed') return version === object.current ? `${line}, by the current object` : undefined
    const expected = reference.call(version, method, args)
    return formatValue(result) === formatValue(expected) ? undefined : `${line}, not ${formatValue(expected)}`
  }

  async function validateStep(step: HistoryStep): Promise<string | undefined> {
    if ('event' in step) {
      if (await triggerEvent(object, step.event, served, versions.length, reference)) transcript.push(step.event)
    } else {
      // Choose one of the versions that are served now.
      const version = served.low + (step.at % (served.high - served.low + 1))
      const [method, ...args] = step.calls[version - 1] ?? ['']
      const problem = await validateCall(version, [method, ...args])
      if (problem !== undefined) return problem
      transcript.push(`v${version}.${method}(${args.map(formatValue).join(', ')})`)
    }
    for (let version = served.low; version <= served.high; version++) {
      for (const query of example.queries(version)) {
        const problem = await validateCall(version, query)
        if (problem !== undefined) return problem
      }
    }
    return undefined
  }

  try {
    for (const step of history) {
      const problem = await validateStep(step)
      if (problem !== undefined) return [...transcript, problem].join('\n')
    }
    return undefined
  } finally {
    await object.close()
    await rm(directory, { recursive: true })
  }
}

function formatValue(value: unknown): string {
  const sorted = (_: string, each: unknown): unknown =>
    typeof each === 'object' && each !== null && !Array.isArray(each)
      ? Object.fromEntries(Object.entries(each).sort(([a], [b]) => (a < b ? -1 : 1)))
      : each
  return value === undefined ? 'nothing' : JSON.stringify(value, sorted)
}

/** Triggers an event. @returns false if the event is not possible now */
async function triggerEvent(
  object: TestObject,
  event: Event,
  served: { low: number; high: number },
  newest: number,
  reference: ReferenceModel
): Promise<boolean> {
  switch (event) {
    case 'introduce':
      if (served.high === newest) return false
      await object.introduce(++served.high)
      return true
    case 'withdraw':
      if (served.high === object.current) return false
      reference.withdraw(served.high)
      await object.withdraw(served.high--)
      return true
    case 'upgrade':
      if (object.current === newest) return false
      await object.upgrade()
      served.high = Math.max(served.high, object.current)
      return true
    case 'retire':
      if (served.low === object.current) return false
      await object.retire(served.low++)
      return true
    case 'restart':
      await object.restart()
      return true
    case 'crash':
      await object.crash()
      return true
  }
}

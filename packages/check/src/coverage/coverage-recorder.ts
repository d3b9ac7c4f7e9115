import type { Method } from '@instar/simulator-runtime'
import { splitSublevelKey, type ByteKey } from '@instar/simulator-runtime/internal'
import { isList, isPlainObject, listNestedValues } from '../arguments/nested-values.js'
import { collectDeclaredPropertyNames } from '../arguments/call-pools.js'
import { areSameResponses, type CheckedCall, formatCheckedCall } from '../reference/calls.js'
import { decodeStoredValue, type StoredEntries } from '../reference/memory-state.js'
import { isErrorResponse, isPeerCallUnsupportedResponse, type CallResponse } from '../reference/reference-object.js'
import {
  contractOfVersion,
  declaredLossesOf,
  revisionOfVersion,
  type DerivedUpgradeOrExtension,
  type VersionsUnderTest
} from '../versions.js'
import { formatCoverageGapId, type CheckGap, type GeneratedTestCoverage } from './gaps.js'

/**
 * A collection counts as growing if one generated test adds this many items. The threshold excludes small sets of fixed keys, such as
 * counters.
 */
const growthMin = 10

/** Records the coverage that one generated test achieves on the real code. */
export class CoverageRecorder {
  readonly #lineage: VersionsUnderTest
  readonly #open = new Map<string, CheckGap>()
  readonly #closed = new Set<string>()
  readonly #firstResponses = new Map<string, CallResponse>()
  readonly #growth = new Map<string, number>()

  constructor(lineage: VersionsUnderTest) {
    this.#lineage = lineage
    for (let version = 2; version <= lineage.versions.length; version++) {
      this.#recordGap('neverUpgraded', `version ${version}`, false)
      for (const [method, loss] of declaredLossesOf(lineage, version))
        this.#recordGap('declaredLoss', `${method} loses ${loss} in version ${version}`, false)
    }
    for (const [revision, { contract }] of lineage.classes) {
      for (const [method, { kind }] of Object.entries(contract.methods))
        this.#recordGap(kind === 'flow' ? 'flow' : 'neverSucceeded', `v${revision}.${method}`, false)
    }
  }

  get coverage(): GeneratedTestCoverage {
    return { open: [...this.#open.values()], closed: [...this.#closed] }
  }

  recordUpgrade(version: number): void {
    this.#recordGap('neverUpgraded', `version ${version}`, true)
  }

  /** Records that the check skipped a call, because an older class breaks its contract on that call even without an upgrade. */
  recordSkippedCall(call: CheckedCall, message: string): void {
    const subject = this.#formatSubject(call)
    this.#open.set(formatCoverageGapId('ownFault', subject), {
      kind: 'ownFault',
      subject,
      example: `${formatCheckedCall(call)}: ${message}`
    })
  }

  /** Records that a call has succeeded in a history with several nodes. */
  recordNetworkCall(call: Omit<CheckedCall, 'args'>): void {
    for (const kind of ['flow', 'neverSucceeded'] as const) this.#recordGap(kind, this.#formatSubject(call), true)
  }

  /** Records whether one of the author's functions in `defineNetwork`, such as an action or `atRest`, has run to completion. */
  recordNetworkPart(part: string, isReached: boolean): void {
    this.#recordGap('neverFinished', part, isReached)
  }

  /**
   * Records that a command changed something other than the state of the version at which it was called. For example, it changed a timer, a
   * queued call, or the state of the running version.
   */
  recordSideEffect(call: CheckedCall): void {
    this.#recordGap('neverChanged', this.#formatSubject(call), true)
  }

  /**
   * A derived upgrade's `stored` option lists the names of the entries to convert. This method records which of those names have matched an
   * entry of the state.
   */
  recordStoredMatches({ version, derivation }: DerivedUpgradeOrExtension, names: ReadonlySet<string>): void {
    for (const name of derivation.stored)
      this.#recordGap('neverStored', `"${name}" of version ${version}`, names.has(name))
  }

  /**
   * Records whether the simulation object of a derived upgrade has served or refused a call. Methods that the upgrade declares as
   * disallowed are skipped.
   */
  recordSimulatedCall(call: CheckedCall, response: CallResponse, current: number): void {
    const [called, running] = [
      revisionOfVersion(this.#lineage, call.version),
      revisionOfVersion(this.#lineage, current)
    ]
    const step = this.#lineage.derived.get(Math.max(called, running))
    if (step === undefined || revisionOfVersion(this.#lineage, step.version - 1) !== Math.min(called, running)) return
    const role = called < running ? 'past' : 'future'
    if (step[role].disallow[call.method] !== undefined) return
    const subject = `${role}.${call.method} of version ${step.version}`
    this.#recordGap('alwaysRefused', subject, !isErrorResponse(response) || response.code !== 'Disallowed')
  }

  recordResponse(call: CheckedCall, response: CallResponse): void {
    const subject = this.#formatSubject(call)
    if (isPeerCallUnsupportedResponse(response)) {
      // This query calls another peer, so other arguments would not make it succeed. Report only that it needs a network.
      this.#recordGap('neverSucceeded', subject, true)
      return this.#recordGap('flow', subject, false)
    }
    const method = contractOfVersion(this.#lineage, call.version).methods[call.method] as Method
    if (method.kind === 'query' && !this.#closed.has(formatCoverageGapId('sameAnswer', subject))) {
      const first = this.#firstResponses.get(subject) ?? response
      this.#firstResponses.set(subject, first)
      if (!isErrorResponse(response) || !isErrorResponse(first))
        this.#recordGap('sameAnswer', subject, !areSameResponses(first, response))
    }
    // A redirect after a write is a success, which `recordStateChange` reports. Any other redirect may be a guard.
    if (isErrorResponse(response)) return
    this.#recordGap('neverSucceeded', subject, true)
    this.#recordListLengths(response.value, `${subject}()`, collectDeclaredPropertyNames(method.output))
  }

  /**
   * Records coverage from the entries that a successful command changed. `before` and `after` each contain all entries of the version at
   * which the command was called.
   */
  recordStateChange(call: CheckedCall, before: StoredEntries, after: StoredEntries): void {
    const keys = [...new Set([...before.keys(), ...after.keys()])].filter(
      key => !areSameBytes(before.get(key), after.get(key))
    )
    this.#recordGap('neverChanged', this.#formatSubject(call), keys.length > 0)
    if (keys.length > 0) this.#recordGap('neverSucceeded', this.#formatSubject(call), true)
    const revision = revisionOfVersion(this.#lineage, call.version)
    const added = new Map<string, number>()
    const add = (subject: string, count: number): void => void added.set(subject, (added.get(subject) ?? 0) + count)
    for (const key of keys) {
      const place = `${describeCollection(key)} of v${revision}`
      const [old, next] = [measureStoredValue(before.get(key)), measureStoredValue(after.get(key))]
      add(`the number of entries in ${place}`, Number(after.has(key)) - Number(before.has(key)))
      // Track size changes only for existing entries. A new entry only increases the entry count.
      if (before.has(key)) add(`the size of entries in ${place}`, next.items - old.items)
      for (const length of next.lists) this.#recordGap('shortList', `the stored lists of v${revision}`, length >= 2)
    }
    for (const [subject, count] of added) {
      const growth = (this.#growth.get(subject) ?? 0) + Math.sign(count)
      this.#growth.set(subject, growth)
      if (count < 0 || growth >= growthMin) this.#recordGap('onlyGrows', subject, count < 0)
    }
  }

  #recordListLengths(value: unknown, subject: string, names: ReadonlySet<string>, depth = 0): void {
    // Limit the depth, because the leaves of a recursive structure always have empty lists of children. Those lists would be reported as
    // coverage gaps.
    if (depth > 3) return
    if (isList(value)) {
      this.#recordGap('shortList', subject, value.length >= 2)
      for (const each of value)
        if (typeof each === 'object') this.#recordListLengths(each, `${subject}[]`, names, depth + 1)
    } else if (isPlainObject(value)) {
      for (const [key, each] of Object.entries(value))
        if (typeof each === 'object')
          this.#recordListLengths(each, `${subject}.${names.has(key) ? key : '*'}`, names, depth + 1)
    }
  }

  #recordGap(kind: CheckGap['kind'], subject: string, isClosed: boolean): void {
    if (isClosed) this.#closed.add(formatCoverageGapId(kind, subject))
    else this.#open.set(formatCoverageGapId(kind, subject), { kind, subject })
  }

  #formatSubject({ version, method }: Omit<CheckedCall, 'args'>): string {
    return `v${revisionOfVersion(this.#lineage, version)}.${method}`
  }
}

function areSameBytes(a: Buffer | undefined, b: Buffer | undefined): boolean {
  return a !== undefined && b?.equals(a) === true
}

/** Names the group of entries to which a key belongs: its outermost sublevel, or a prefix such as `job:`. */
function describeCollection(key: ByteKey): string {
  const { names, rest } = splitSublevelKey(key)
  const name = names[0] ?? /^[a-z]{3,20}[:/!]/i.exec(rest)?.[0]
  return name === undefined ? 'the state' : `"${name}"`
}

/** Returns the number of values inside a stored value, and the lengths of its lists. */
function measureStoredValue(bytes: Buffer | undefined): { readonly items: number; readonly lists: readonly number[] } {
  const parts = bytes === undefined ? [] : listNestedValues([decodeStoredValue(bytes)])
  return { items: parts.length, lists: parts.flatMap(({ value }) => (isList(value) ? [value.length] : [])) }
}

import type { Method } from '@instar/simulator-runtime'
import { pathOf, type ByteKey } from '@instar/simulator-runtime/internal'
import { isList, isPlainObject, partsOf } from '../arguments/parts.js'
import { propertyNamesOf } from '../arguments/pools.js'
import { type Call, nameOf, sameAnswer } from '../reference/calls.js'
import { valueOf, type Entries } from '../reference/memory-state.js'
import { isError, needsPeer, type Answer } from '../reference/reference-object.js'
import { contractOf, revisionOf, type DerivedStep, type Lineage } from '../versions.js'
import { idOf, type CheckGap, type Coverage } from './gaps.js'

/**
 * A collection counts as growing if one generated test adds this many items. The threshold excludes small sets of fixed keys, such as
 * counters.
 */
const growthMin = 10

/** Records the coverage that one generated test achieves on the real code. */
export class CoverageRecorder {
  readonly #lineage: Lineage
  readonly #open = new Map<string, CheckGap>()
  readonly #closed = new Set<string>()
  readonly #firstAnswers = new Map<string, Answer>()
  readonly #growth = new Map<string, number>()

  constructor(lineage: Lineage) {
    this.#lineage = lineage
    for (let version = 2; version <= lineage.versions.length; version++)
      this.#note('neverUpgraded', `version ${version}`, false)
    for (const [revision, { contract }] of lineage.classes) {
      for (const [method, { kind }] of Object.entries(contract.methods))
        this.#note(kind === 'flow' ? 'flow' : 'neverSucceeded', `v${revision}.${method}`, false)
    }
  }

  get coverage(): Coverage {
    return { open: [...this.#open.values()], closed: [...this.#closed] }
  }

  upgradedTo(version: number): void {
    this.#note('neverUpgraded', `version ${version}`, true)
  }

  /** Records that the check skipped a call, because an older class breaks its contract on that call even without an upgrade. */
  skipped(call: Call, message: string): void {
    const subject = this.#subjectOf(call)
    this.#open.set(idOf('ownFault', subject), { kind: 'ownFault', subject, example: `${nameOf(call)}: ${message}` })
  }

  /** Records that a call has succeeded in a history with several nodes. */
  ranInNetwork(call: Omit<Call, 'args'>): void {
    for (const kind of ['flow', 'neverSucceeded'] as const) this.#note(kind, this.#subjectOf(call), true)
  }

  /** Records whether a part of `defineNetwork`, such as an action or `atRest`, has run to completion. */
  reached(part: string, isReached: boolean): void {
    this.#note('neverFinished', part, isReached)
  }

  /** Records that a command has an effect outside of its version's state: on a timer, a queued call, or the running version's state. */
  hadEffect(call: Call): void {
    this.#note('neverChanged', this.#subjectOf(call), true)
  }

  /** Records which names in the `stored` option of a derived upgrade have matched an entry of the state. */
  matched({ version, derivation }: DerivedStep, names: ReadonlySet<string>): void {
    for (const name of derivation.stored) this.#note('neverStored', `"${name}" of version ${version}`, names.has(name))
  }

  /**
   * Records whether the simulation object of a derived upgrade has served or refused a call. Methods that the upgrade declares as
   * disallowed are skipped.
   */
  simulated(call: Call, answer: Answer, current: number): void {
    const [called, running] = [revisionOf(this.#lineage, call.version), revisionOf(this.#lineage, current)]
    const step = this.#lineage.derived.get(Math.max(called, running))
    if (step === undefined || revisionOf(this.#lineage, step.version - 1) !== Math.min(called, running)) return
    const role = called < running ? 'past' : 'future'
    if (step[role].disallow[call.method] !== undefined) return
    const subject = `${role}.${call.method} of version ${step.version}`
    this.#note('alwaysRefused', subject, !isError(answer) || answer.code !== 'Disallowed')
  }

  answered(call: Call, answer: Answer): void {
    const subject = this.#subjectOf(call)
    if (needsPeer(answer)) {
      // This query calls another peer, so other arguments would not make it succeed. Report only that it needs a network.
      this.#note('neverSucceeded', subject, true)
      return this.#note('flow', subject, false)
    }
    const method = contractOf(this.#lineage, call.version).methods[call.method] as Method
    if (method.kind === 'query' && !this.#closed.has(idOf('sameAnswer', subject))) {
      const first = this.#firstAnswers.get(subject) ?? answer
      this.#firstAnswers.set(subject, first)
      if (!isError(answer) || !isError(first)) this.#note('sameAnswer', subject, !sameAnswer(first, answer))
    }
    if (isError(answer)) return
    this.#note('neverSucceeded', subject, true)
    this.#noteLists(answer.value, `${subject}()`, propertyNamesOf(method.output))
  }

  /** Records coverage from the entries that a successful command changed. `before` and `after` are the full state of the called version. */
  changed(call: Call, before: Entries, after: Entries): void {
    const keys = [...new Set([...before.keys(), ...after.keys()])].filter(
      key => !areSame(before.get(key), after.get(key))
    )
    this.#note('neverChanged', this.#subjectOf(call), keys.length > 0)
    const revision = revisionOf(this.#lineage, call.version)
    const added = new Map<string, number>()
    const add = (subject: string, count: number): void => void added.set(subject, (added.get(subject) ?? 0) + count)
    for (const key of keys) {
      const place = `${collectionOf(key)} of v${revision}`
      const [old, next] = [sizesOf(before.get(key)), sizesOf(after.get(key))]
      add(`the number of entries in ${place}`, Number(after.has(key)) - Number(before.has(key)))
      // Track size changes only for existing entries. A new entry only increases the entry count.
      if (before.has(key)) add(`the size of entries in ${place}`, next.items - old.items)
      for (const length of next.lists) this.#note('shortList', `the stored lists of v${revision}`, length >= 2)
    }
    for (const [subject, count] of added) {
      const growth = (this.#growth.get(subject) ?? 0) + Math.sign(count)
      this.#growth.set(subject, growth)
      if (count < 0 || growth >= growthMin) this.#note('onlyGrows', subject, count < 0)
    }
  }

  #noteLists(value: unknown, subject: string, names: ReadonlySet<string>, depth = 0): void {
    // Limit the depth. The innermost lists of a tree are always empty, and would be reported as coverage gaps.
    if (depth > 3) return
    if (isList(value)) {
      this.#note('shortList', subject, value.length >= 2)
      for (const each of value) if (typeof each === 'object') this.#noteLists(each, `${subject}[]`, names, depth + 1)
    } else if (isPlainObject(value)) {
      for (const [key, each] of Object.entries(value))
        if (typeof each === 'object')
          this.#noteLists(each, `${subject}.${names.has(key) ? key : '*'}`, names, depth + 1)
    }
  }

  #note(kind: CheckGap['kind'], subject: string, isClosed: boolean): void {
    if (isClosed) this.#closed.add(idOf(kind, subject))
    else this.#open.set(idOf(kind, subject), { kind, subject })
  }

  #subjectOf({ version, method }: Omit<Call, 'args'>): string {
    return `v${revisionOf(this.#lineage, version)}.${method}`
  }
}

function areSame(a: Buffer | undefined, b: Buffer | undefined): boolean {
  return a !== undefined && b?.equals(a) === true
}

/** Names the group of entries to which a key belongs: its outermost sublevel, or a prefix such as `job:`. */
function collectionOf(key: ByteKey): string {
  const { names, rest } = pathOf(key)
  const name = names[0] ?? /^[a-z]{3,20}[:/!]/i.exec(rest)?.[0]
  return name === undefined ? 'the state' : `"${name}"`
}

/** Returns the number of values inside a stored value, and the lengths of its lists. */
function sizesOf(bytes: Buffer | undefined): { readonly items: number; readonly lists: readonly number[] } {
  const parts = bytes === undefined ? [] : partsOf([valueOf(bytes)])
  return { items: parts.length, lists: parts.flatMap(({ value }) => (isList(value) ? [value.length] : [])) }
}

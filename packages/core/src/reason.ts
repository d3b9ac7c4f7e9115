// Announcements reach strangers, and the output of a service can contain passwords. So text from outside the core enters it only as the
// field `withOutput` of a `Reason`. A plain string in the core is always Instar's own words. No decision reads the text of a reason.

import type { ErrorCode, InstarError } from './errors.js'
import { raiseWords } from './time-limits.js'
import { toClause } from './words.js'
import { isOldHaltCause } from './old-texts.js'

/** The name of a program's process, which is also its host name. Scheduling functions load this file, so it cannot use a schema. */
export const processNamePattern = /^[a-z0-9][a-z0-9_.-]{0,62}$/i

/** The failures that the code around the core reports, and the words with which a peer announces each of them. */
const failureWords = {
  failed: 'it ended with an error',
  notFetched: 'the download failed',
  notLoaded: 'its code could not be loaded',
  notStarted: 'it does not start',
  notConfigured: 'a value is missing or invalid',
  diskFull: 'the disk is full',
  machine: 'this machine has a problem',
  database: 'its database could not be saved or restored',
  migration: 'its migration failed',
  transform: 'it could not convert the state',
  programEnded: 'its program ended before it was ready',
  programLate: `its program was not ready in time ${raiseWords('limitFactor', '--start-timeout')}`,
  late: 'it exceeded a time limit',
  unsettled: 'the running program is not settled',
  programCheck: 'a check of its program failed',
  hostEnded: 'its host process ended',
  simulation: 'its simulation object failed',
  probe: 'the call failed',
  rehearsal: 'its rehearsal failed',
  rollbackTest: 'the test of its rollback failed',
  unreadable: 'the previous version cannot read its data',
  bothFail: 'neither the new nor the running version starts in isolation',
  writesOutside: 'the new version cannot write outside its data folder in isolation',
  failsOnOverlay: 'the new version fails on an overlay of the data, and the disk has no room for a plain copy',
  listener: 'a listener failed the check',
  misreadsData: "it misreads the peer's data",
  writesNewerData: 'it writes data that the previous release cannot read'
} as const

/** The kind of a failure outside the core. The code at which the failure happens chooses it. */
export type FailureCode = keyof typeof failureWords

/** The kind of a reason: a failure outside the core, or a finding of the core itself. */
export type ReasonCode =
  | FailureCode
  | 'crashes'
  | 'crashLoop'
  | 'missedProbes'
  | 'errorRate'
  | 'refusals'
  | 'slowness'
  | 'failingRoute'
  | 'replay'
  | 'loss'
  | 'trialTimeout'
  | 'firstStart'
  | 'interrupted'
  | 'halted'
  | 'operator'
  | 'replaced'
  | 'skipped'
  | 'rejected'
  | 'missedCommands'
  | 'retiredAfterFailure'
  | 'rollbackFailed'
  | 'approval'
  | 'evaluating'

/** Why something has failed or waits. */
export interface Reason {
  readonly code: ReasonCode
  /** The details, in Instar's own words and values. Other peers and callers get these. */
  readonly words: string
  /** The longer text that quotes output or names a caller. Only support members get it, and only with `shareOutput`. */
  readonly withOutput?: string
  /** The process that has failed, if the service is a program with several. The descriptor names it, so it is no secret. */
  readonly process?: string
}

/** A reason, or a plain sentence of Instar that quotes nothing and that no decision needs to recognise. */
export type Words = Reason | string

/** Describes a failure outside the core. `withOutput` may be any text, because it stays private. */
export function toReason(code: FailureCode, withOutput: string, process?: string): Reason {
  if (process === undefined) return { code, words: failureWords[code], withOutput }
  return { code, words: withProcess(failureWords[code], { process }), withOutput, process }
}

/** Adds the name of the process that has caused a failure to the words for other peers. */
export function withProcess(words: string, cause: Pick<Reason, 'process'> | undefined): string {
  return cause?.process === undefined ? words : `${words} (process ${cause.process})`
}

const codesOfErrors: Partial<Record<ErrorCode, FailureCode>> = {
  AccessDenied: 'machine',
  BundleLoadFailed: 'notLoaded',
  BundleUnavailable: 'notFetched',
  ConfigNeeded: 'notConfigured',
  DataDirectoryDamaged: 'machine',
  DatabaseFailed: 'database',
  DiskFull: 'diskFull',
  HostStartTimeout: 'late',
  ProcessNotStarted: 'notStarted',
  StateDamaged: 'machine',
  TransformFailed: 'transform',
  TransformTimeout: 'late'
}

/** Describes an error by its `detail.reason` if it has one, and else by its code. The message stays private. */
export function reasonOfError({ code, message, detail }: InstarError, otherwise: FailureCode = 'failed'): Reason {
  const named = code === 'DiskFull' ? undefined : detail['reason']
  const process = typeof detail['process'] === 'string' ? processNamePattern.exec(detail['process'])?.[0] : undefined
  return toReason(isFailureCode(named) ? named : (codesOfErrors[code] ?? otherwise), message, process)
}

/** An error can come from the process that runs the author's code, so its details can hold any value. */
function isFailureCode(value: unknown): value is FailureCode {
  return typeof value === 'string' && Object.hasOwn(failureWords, value)
}

/** Returns the text for other peers and for callers. */
export function ownWords(words: Words): string
export function ownWords(words: Words | undefined): string | undefined
export function ownWords(words: Words | undefined): string | undefined {
  return typeof words === 'object' ? words.words : words
}

/** Returns the text for this peer's operator, with any output that it quotes. */
export function wholeWords(words: Words): string
export function wholeWords(words: Words | undefined): string | undefined
export function wholeWords(words: Words | undefined): string | undefined {
  return typeof words === 'object' ? (words.withOutput ?? words.words) : words
}

/** Returns the code of a reason. A plain sentence has none. */
export function reasonCodeOf(words: Words | undefined): ReasonCode | undefined {
  return typeof words === 'object' ? words.code : undefined
}

/** Puts a reason into a longer sentence, and keeps its code and its output apart. `frame` gets the reason without a full stop. */
export function inSentence(inner: Reason, frame: (clause: string) => string): Reason
export function inSentence(inner: Words, frame: (clause: string) => string): Words
export function inSentence(inner: Words, frame: (clause: string) => string): Words {
  if (typeof inner === 'string') return frame(toClause(inner))
  const { code, words, withOutput } = inner
  return { code, words: frame(words), ...(withOutput !== undefined && { withOutput: frame(toClause(withOutput)) }) }
}

/** What the journal keeps beside the whole text of a reason. */
export type StoredReason = Pick<Reason, 'code' | 'words'>

/** Returns the part of a reason that the journal keeps beside its whole text. */
export function toStoredReason(reason: Reason | undefined): StoredReason | undefined {
  return reason && { code: reason.code, words: reason.words }
}

/** Rebuilds a reason from the journal. Instar 0.2.0 stored only the text, which is then private. */
export function fromStoredReason(text: string | undefined, stored: StoredReason | undefined): Reason | undefined {
  if (text === undefined) return undefined
  if (stored !== undefined) return text === stored.words ? stored : { ...stored, withOutput: text }
  if (isOldHaltCause(text)) return { code: 'halted', words: 'it was halted', withOutput: text }
  return toReason('failed', text)
}

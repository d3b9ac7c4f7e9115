import { CallError, InstarError } from '@instar/formats'
import { CommanderError } from 'commander'

/** The exit codes of `instar`, for scripts. docs/reference/cli.md lists them. */
export const exitCodes = {
  done: [0, 'the command has had its effect; for a signed change, at least one peer has accepted the change'],
  failed: [1, 'the operation failed, or a check found a problem; see the message on standard error'],
  usage: [2, 'an option, an argument or an input file is wrong; nothing was changed'],
  unreachable: [3, 'the peer is not running, or an operation timed out'],
  refused: [4, 'refused by a rule, the network, the called object, or your own answer to a question'],
  unsigned: [5, 'more signatures are needed, so the change is not in force yet'],
  leftBehind: [6, 'the release is published and committed, but a live member has no upgrade path to it']
} as const satisfies Record<string, readonly [number, string]>

const usageErrorCodes = new Set(['BadInput', 'BadConfig', 'BadTicket', 'InvalidInput'])
const unreachableErrorCodes = new Set(['PeerNotRunning', 'Unreachable', 'Timeout', 'DeadlineExceeded'])
const refusedErrorCodes = new Set([
  'AccessDenied',
  'KeyNotAuthorized',
  'KeyLocked',
  'KeyUnsafe',
  'NotTrusted',
  'ProposalConflict',
  'ProposalOutdated',
  'WrongNetwork',
  'Disallowed',
  'NotAdmitted',
  'Retired',
  'Superseded'
])

export function errorToExitCode(thrown: unknown): number {
  if (thrown instanceof CommanderError) return thrown.exitCode === 0 ? exitCodes.done[0] : exitCodes.usage[0]
  if (thrown instanceof SignaturesNeededError) return exitCodes.unsigned[0]
  if (thrown instanceof MembersLeftBehindError) return exitCodes.leftBehind[0]
  if (thrown instanceof CommandRefusedError) return exitCodes.refused[0]
  if (!(thrown instanceof InstarError) && !(thrown instanceof CallError)) return exitCodes.failed[0]
  if (usageErrorCodes.has(thrown.code)) return exitCodes.usage[0]
  if (unreachableErrorCodes.has(thrown.code)) return exitCodes.unreachable[0]
  return refusedErrorCodes.has(thrown.code) ? exitCodes.refused[0] : exitCodes.failed[0]
}

/** Thrown if the user answers no, or if the peer rejects a document. */
export class CommandRefusedError extends Error {
  override readonly name = 'Refused'
  readonly code = 'Refused'
}

/** Thrown if a change needs signatures that the user's keystore cannot give. */
export class SignaturesNeededError extends Error {
  override readonly name = 'SignaturesNeeded'
  readonly code = 'SignaturesNeeded'
}

/** Thrown at the end of a roll-out that cannot reach a live member of its channels, such as one that has left a beta. */
export class MembersLeftBehindError extends Error {
  override readonly name = 'MembersLeftBehind'
  readonly code = 'MembersLeftBehind'
}

/**
 * Thrown after a command has printed its result, if that result shows a problem or the command did not achieve its effect. The command then
 * exits with code 1.
 */
export class CheckFailedError extends Error {
  override readonly name = 'CheckFailed'
  readonly code = 'CheckFailed'
}

/** Thrown if a peer has stopped a release for losses of data. The same command with `--drops` and these names declares them. */
export class UndeclaredLossesError extends CheckFailedError {
  constructor(
    message: string,
    readonly drops: readonly string[]
  ) {
    super(message)
  }
}

/** Shells use this exit code for a process that Ctrl-C has ended. */
export const interruptedExitCode = 130

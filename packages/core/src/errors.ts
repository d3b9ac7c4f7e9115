/**
 * The codes of all operating failures that Instar reports. A test checks that `docs/errors.md` explains every code. A failed call to an
 * object produces a {@link CallError} instead.
 */
export const errorCodes = [
  'BadConfig',
  'BadInput',
  'BadTicket',
  'WrongNetwork',
  'DataDirectoryInUse',
  'DataDirectoryDamaged',
  'JournalDamaged',
  'DiskFull',
  'PortInUse',
  'SocketInUse',
  'KeyNotFound',
  'KeyUnsafe',
  'KeyNotAuthorized',
  'ProposalOutdated',
  'ProposalConflict',
  'NotTrusted',
  'UnknownVersion',
  'BundleBuildFailed',
  'BundleInvalid',
  'BundleUnavailable',
  'BundleLoadFailed',
  'HostFailed',
  'HostStartTimeout',
  'TransformFailed',
  'TransformTimeout',
  'DrainTimeout',
  'StateDamaged',
  'PeerNotRunning',
  'Unreachable',
  'Timeout',
  'Stopped',
  'KeyLocked',
  'SignerFailed',
  'MirrorRefused',
  'OfflineFileInvalid',
  'NodeTooOld',
  'PackFailed',
  'AuditDamaged',
  'ProcessNotStarted',
  'AccessDenied',
  'ConfigNeeded'
] as const

/** The code of an {@link InstarError}. docs/errors.md explains what to do about each code. */
export type ErrorCode = (typeof errorCodes)[number]

/** Additional data of an error. It must be small, and safe to print and to send to the CLI. */
export type ErrorDetail = Readonly<Record<string, string | number | boolean | readonly string[] | undefined>>

/**
 * An operating failure, such as a full disk, an unreachable peer or invalid input by a user. The message says in one sentence what
 * happened, to what, and what to do next.
 */
export class InstarError extends Error {
  override readonly name = 'InstarError'
  readonly code: ErrorCode
  readonly detail: ErrorDetail

  constructor(code: ErrorCode, message: string, options: { detail?: ErrorDetail; cause?: unknown } = {}) {
    super(message, 'cause' in options ? { cause: options.cause } : {})
    this.code = code
    this.detail = Object.freeze({ ...options.detail })
  }
}

/** Returns the message of any thrown value, on one line and with limited length. */
export function messageOf(thrown: unknown, charactersMax = 500): string {
  const text = textOf(thrown)
  // Match whole runs of white space. A search for a line break between spaces takes quadratic time, and a caller can choose the text.
  const line = text.replace(/\s+/g, run => (run.includes('\n') ? ' ' : run))
  return line.length > charactersMax ? `${line.slice(0, charactersMax)}…` : line
}

/** Third-party code can throw an object that throws again when its message is read. */
function textOf(thrown: unknown): string {
  try {
    const text: unknown = thrown instanceof Error ? thrown.message : thrown
    return String(text)
  } catch {
    return 'an error without a message'
  }
}

/** A bug in Instar itself. Code that catches this error must report it. */
export class InvariantViolation extends Error {
  override readonly name = 'InvariantViolation'
}

/** Throws if the condition is false. Only a mistake in the code of Instar can cause this. The check is also active in production. */
export function invariant(condition: unknown, message: string): asserts condition {
  if (condition === false || condition === null || condition === undefined) throw new InvariantViolation(message)
}

/** Returns the `code` of a system error, such as `ENOENT`. Empty if the error has no code. */
export function errorCodeOf(thrown: unknown): string {
  const code = (thrown as { code?: unknown } | undefined)?.code
  return typeof code === 'string' ? code : ''
}

/** Turns the error for a missing file into `undefined`, and throws every other error again. Pass it to `catch`. */
export function unlessMissing(thrown: unknown): undefined {
  if (errorCodeOf(thrown) !== 'ENOENT') throw thrown
}

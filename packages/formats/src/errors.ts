/**
 * The codes of all operating failures that Instar reports. Their docstrings become docs/reference/errors.md. A failed call to an
 * object produces a {@link CallError} instead.
 */
export const errorCodes = [
  /**
   * A configuration file or an address is invalid.
   * @fix Correct the field that the message names, or delete the field to get its default.
   */
  'BadConfig',
  /** An argument, option or file is invalid. @fix Correct it as the message says. */
  'BadInput',
  /** A ticket, invitation or connection string is incomplete or mistyped. @fix Copy the whole line again. */
  'BadTicket',
  /** A data directory, invitation, ticket, state or peer belongs to another network. @fix Check the invitation or ticket, and use one directory for each network. */
  'WrongNetwork',
  /** Another process uses this data directory. @fix Stop the process that the message names, or use another directory. */
  'DataDirectoryInUse',
  /** A stored record is missing, unreadable or has a wrong checksum. @fix Restore the whole directory, or start a new peer. */
  'DataDirectoryDamaged',
  /** A record in the middle of the journal has changed. @fix Restore the data directory, or start a new peer. Do not edit the file. */
  'JournalDamaged',
  /** The disk has no space left. @fix Free some space. A running peer then continues by itself. */
  'DiskFull',
  /** Another program listens on this address. @fix Stop that program, or choose another port. Port 0 selects a free one. */
  'PortInUse',
  /** The control socket cannot be opened. @fix Check which program uses its path, and whether the folder is writable. */
  'SocketInUse',
  /** The folder of keys does not exist, or has no key for a role. @fix Name the right folder with `--keys`. */
  'KeyNotFound',
  /**
   * Other users can read a private key.
   * @fix Run `chmod 600` on the file and `chmod 700` on the folder. Replace the key if it may have leaked.
   */
  'KeyUnsafe',
  /** The network does not allow this key to sign the document. @fix Ask the holder of a key that `instar network show` lists. */
  'KeyNotAuthorized',
  /** The trust documents have changed since the proposal was made. @fix Run `instar proposal sign --rebase`. All authors must then sign again. */
  'ProposalOutdated',
  /**
   * A version or trust document with this number already exists, or the highest allowed number is reached.
   * @fix Build the next version, or publish or discard the earlier proposal. If the highest number is reached, a key was probably stolen,
   *   so rotate it.
   */
  'ProposalConflict',
  /** Signatures are missing or invalid, or the peer lacks the newest documents. @fix Collect more signatures, or wait for the peer. */
  'NotTrusted',
  /** This peer does not know the version. @fix See the versions in `instar network show`. */
  'UnknownVersion',
  /** The module does not compile, or imports something that a bundle cannot contain. @fix Correct the module. */
  'BundleBuildFailed',
  /** A bundle has a wrong hash, or lacks a file. @fix Build it again, or get it from another source. */
  'BundleInvalid',
  /** This peer does not have the bundle, or cannot read it. @fix Wait, or connect the peer to one that has the bundle. */
  'BundleUnavailable',
  /**
   * The module throws when it is imported, or its exports do not match its descriptor.
   * @fix Correct the module. It must load without files, network and environment variables.
   */
  'BundleLoadFailed',
  /**
   * The check of a release has found lost data, or a crash that the running version does not have. Or it has no verdict.
   * @fix Correct the module. If the finding is harmless, release with `--no-check`.
   */
  'UpgradeCheckFailed',
  /**
   * Instar knows that the release does harm, for example because its schedule names a label that no peer has.
   * @fix Follow the remedy of each harm in the message. To release it anyway, name the harms with `--accept`.
   */
  'HarmNotAccepted',
  /** The process that runs the author's code has failed, or a program did not become ready. @fix Read its last messages in `instar log`. */
  'HostFailed',
  /** The host took too long to load its code or open its state. @fix Look for slow code at import time, or raise `timing.loadMs`. */
  'HostStartTimeout',
  /**
   * A transform or migration has failed. The old state is kept.
   * @fix Release a repair, or remove the cause and run `instar resume --local <version>`.
   */
  'TransformFailed',
  /** The transform took too long. The old state is kept. @fix Raise `timing.transformMs`, and run `instar resume --local <version>`. */
  'TransformTimeout',
  /** The host did not finish its calls, so the peer killed it. @fix If this happens again, look for code that blocks the event loop. */
  'DrainTimeout',
  /** The state is unreadable or contradicts the journal. @fix Restore both from the same backup, or start a new peer. */
  'StateDamaged',
  /** No peer runs in this data directory. @fix Start the peer, or name another directory with `--data`. */
  'PeerNotRunning',
  /** There is no connection to a peer. @fix Check its address, the network, and whether the peer runs. */
  'Unreachable',
  /** An operation took too long. @fix Try again with a longer `--timeout`, and see `instar log`. */
  'Timeout',
  /** The operation was cancelled because its process is stopping. @fix Repeat the operation after the next start. */
  'Stopped',
  /** A key's passphrase is missing or wrong. @fix Type the passphrase, or use `--passphrase-file` or `INSTAR_PASSPHRASE`. */
  'KeyLocked',
  /**
   * The external signing command returned no valid signature. @fix Run that command by hand. The error message includes the command's last
   * output.
   */
  'SignerFailed',
  /**
   * The trust documents at a mirror are invalid or outdated, or an export to a mirror would overwrite a published file. @fix Repair the
   * mirror, or use another.
   */
  'MirrorRefused',
  /** The file for `instar network import` is incomplete or damaged. @fix Copy or export the file again. */
  'OfflineFileInvalid',
  /** This release of Node.js is too old for the library. @fix Use the release that the message names, or a newer one. */
  'NodeTooOld',
  /**
   * A command, a running peer or a file comes from another release of Instar than the one in use. Nothing is damaged.
   * @fix Update the older Instar, and restart the peer.
   */
  'OtherRelease',
  /** A package of Instar could not be packed. @fix Check that `npm` is on the `PATH`, and that the folder is writable. */
  'PackFailed',
  /** Lines of the audit log have changed or are missing. @fix Keep the files, and compare them with a copy. */
  'AuditDamaged',
  /**
   * The machine has no file descriptors, processes or memory left, its disk has failed, or a program's port is taken.
   * @fix Wait for the peer's next attempt. If the error remains, raise the machine's limits, check its disk or free the port.
   */
  'ProcessNotStarted',
  /**
   * This user may not access a file, or a request to the control API lacks the API's secret.
   * @fix Run the command as the peer's user, on a writable data directory. API clients must send the HTTP header that the file
   *   `control.auth` contains.
   */
  'AccessDenied',
  /**
   * The service needs a configuration value that is missing or invalid at this peer.
   * @fix Set the value with `instar service config --set`, or give a container's permission with `instar service grant add`.
   */
  'ConfigNeeded',
  /**
   * A database that only this peer's program uses could not be saved or restored.
   *
   * @fix Remove the cause that the message names. The peer retries the upgrade or the rollback by itself.
   */
  'DatabaseFailed'
] as const

/** The code of an {@link InstarError}. docs/reference/errors.md explains what to do about each code. */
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
  const text = safeErrorText(thrown)
  // Match each whole run of white space, and then test it for a line break. A single regular expression for "spaces, line break, spaces"
  // would take quadratic time, which a remote caller could exploit (ReDoS).
  const line = text.replace(/\s+/g, run => (run.includes('\n') ? ' ' : run))
  return line.length > charactersMax ? `${line.slice(0, charactersMax)}…` : line
}

/** Converts a thrown value to text, and never throws. Third-party code can throw an object that throws again when its message is read. */
function safeErrorText(thrown: unknown): string {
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
export function ignoreMissingFile(thrown: unknown): undefined {
  if (errorCodeOf(thrown) !== 'ENOENT') throw thrown
}

/** Returns a handler for `catch` that turns an error with this code into `undefined`, and throws every other error again. */
export function ignoreErrorCode(code: ErrorCode): (thrown: unknown) => undefined {
  return thrown => {
    if (errorCodeOf(thrown) !== code) throw thrown
  }
}

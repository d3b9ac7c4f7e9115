import type { ErrorCode, InstarError } from '@instar/core'

/** The code and the message of the error with which a switch has failed. */
export type ProgramSwitchFailure = Pick<InstarError, 'code' | 'message'>

/**
 * Errors that a running release can cause by using up processes, memory, file descriptors or a port. A full disk or a failed database
 * server is not listed, because stopping the release would not help.
 */
const resourceErrorCodes: readonly ErrorCode[] = ['ProcessNotStarted', 'HostFailed', 'HostStartTimeout']

/**
 * Decides whether to stop the bad release before the preparation of its rollback is retried (R27).
 * @param lasting an earlier failure that persisted after such a stop. The same failure causes no further stop, because each retry would
 *   interrupt the service in vain
 */
export function shouldStopBeforeRollbackRetry(
  { code, message }: ProgramSwitchFailure,
  lasting: ProgramSwitchFailure | undefined
): boolean {
  // Compare the messages without process ids and temporary names, which differ between two attempts.
  const withoutIds = (text: string): string => text.replace(/\w*\d\w*/g, '')
  return (
    resourceErrorCodes.includes(code) && (lasting === undefined || withoutIds(lasting.message) !== withoutIds(message))
  )
}

import type { ErrorCode, InstarError } from '@instar/formats'

/** The code and the message of the error with which a switch has failed. */
export type ProgramSwitchFailure = Pick<InstarError, 'code' | 'message'>

/**
 * Errors that a running release can cause by using up processes, memory, file descriptors or a port. A full disk or a failed database
 * server is not listed, because stopping the release would not help.
 */
const resourceErrorCodes: readonly ErrorCode[] = ['ProcessNotStarted', 'HostFailed', 'HostStartTimeout']

/**
 * Decides whether to stop the bad release after the preparation of its rollback has failed, before that preparation is retried (R27).
 * @param lasting an earlier failure that stopping the release did not fix. If the same failure recurs, the release is not stopped again,
 *   because each retry would interrupt the service in vain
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

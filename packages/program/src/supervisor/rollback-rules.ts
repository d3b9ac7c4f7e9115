import type { ErrorCode, InstarError } from '@instar/core'

/** A failure of a switch. */
export type Failure = Pick<InstarError, 'code' | 'message'>

/** A process can cause these by holding processes, memory, open files or a port. Its stop frees no disk, and mends no database server. */
const shortages: readonly ErrorCode[] = ['ProcessNotStarted', 'HostFailed', 'HostStartTimeout']

/**
 * Decides whether the bad release must stop before its rollback is prepared again (R27).
 *
 * @param lasting an earlier failure that has outlasted such a stop. Without it, each retry would interrupt the service in vain
 */
export function shouldStopFirst({ code, message }: Failure, lasting: Failure | undefined): boolean {
  // Process ids and temporary names differ between two tries.
  const withoutIds = (text: string): string => text.replace(/\w*\d\w*/g, '')
  return shortages.includes(code) && (lasting === undefined || withoutIds(lasting.message) !== withoutIds(message))
}

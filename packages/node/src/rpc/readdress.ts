import { CallError, findSameContract, type CalledClass, type VersionLog } from '@instar/core'

/**
 * Returns the version to which a queued call goes after the receiver has refused the call's own version (§9).
 *
 * @throws `thrown` if no such version exists, or CallError NotYet if the receiver may serve one later
 */
export function readdress(log: VersionLog, called: CalledClass, thrown: unknown): CalledClass {
  if (!(thrown instanceof CallError) || thrown.detail.executed !== 'no') throw thrown
  // The version is forked at the receiver, and the root key holders may still decide to keep it.
  if (thrown.code === 'UnknownVersion') throw new CallError('NotYet', thrown.detail)
  if (!['NotYet', 'Superseded', 'Retired', 'UnknownClass'].includes(thrown.code)) throw thrown
  const { served, newest = 0 } = thrown.detail
  const other = served && findSameContract(log, called, served)
  if (other !== undefined) return other
  // The receiver may be starting, may serve a version that is still unknown here, or may not have loaded a repair yet.
  const mayServeLater =
    served === undefined ||
    newest > log.length ||
    (thrown.code !== 'UnknownClass' && findSameContract(log, called, [served[1], log.length]) !== undefined)
  throw mayServeLater ? new CallError('NotYet', thrown.detail) : thrown
}

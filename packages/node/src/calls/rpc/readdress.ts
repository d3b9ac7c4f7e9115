import { CallError, contractIdOf, findSameContract, type CalledClass, type VersionLog } from '@instar/core'

/** The address of a queued call. The `contractId` is absent if the called class was unknown. */
type Queued = CalledClass & { readonly contractId?: string }

/**
 * Returns the version at which a queued call is sent first (§9). This is its own version, unless the root has rejected that version. The
 * number may then mean another contract, so the call goes to a remaining version with its contract.
 *
 * @throws CallError Diverged if no version has the contract
 */
export function addressOf(log: VersionLog, { className, version, contractId }: Queued): CalledClass {
  const hasContract = (at: CalledClass) => contractIdOf(log, at) === contractId
  if (contractId === undefined || hasContract({ className, version })) return { className, version }
  const other = log.map(each => ({ className, version: each.version })).find(hasContract)
  if (other !== undefined) return other
  const message = `the root has rejected the version ${version} that queued this call, and no other version has its contract of ${className}`
  throw new CallError('Diverged', { message })
}

/** Turns a refusal because of a fork into `NotYet`, so that the call waits for the root's decision. @throws CallError NotYet */
export function throwNotYetIfForked({ contractId }: Queued, thrown: unknown): void {
  if (!(thrown instanceof CallError) || thrown.detail.executed !== 'no') return
  // Without a contract id, a waiting call could reach the contract of the other side.
  if (thrown.code === 'UnknownVersion' || (thrown.code === 'Diverged' && contractId !== undefined))
    throw new CallError('NotYet', thrown.detail)
}

/**
 * Returns the version to which a queued call goes after the receiver has refused the call's own version (§9).
 *
 * @throws `thrown` if no such version exists, or CallError NotYet if the receiver may serve one later
 */
export function readdress(log: VersionLog, called: Queued, thrown: unknown): CalledClass {
  if (!(thrown instanceof CallError) || thrown.detail.executed !== 'no') throw thrown
  throwNotYetIfForked(called, thrown)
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

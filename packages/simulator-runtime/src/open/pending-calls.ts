// Each timer and queued call refers to the contract of the version that created it. If that version is rolled back, peers may never serve
// its contract again, and the call could never run. This file converts such calls to the old contract, which works if they use no new
// method or field, as most do. It handles derived upgrades, and upgrades that only add to a contract.

import type { FacadeCode } from '../code/facade.js'
import type { LoadedCode } from '../code/load-code.js'
import { decodeValue, encodeValue } from '../codec/codec.js'
import { collectArgumentValidators, type NewToOldCallConverter } from '../definition/derive/methods.js'
import { findPathOfLostArrayItem } from '../definition/derive/values.js'
import { decodeOutboxCall, encodeOutboxCall, type OutboxCall, outboxKeyRange } from '../outbox/outbox-call.js'
import { WriteLayer } from '../state/write-layer.js'
import { iterateEntryChunks, iterateStoredEntries } from '../state/merged-entries.js'
import { StateStore, writeBatchSynced } from '../state/store.js'
import { TimerTable } from '../timers/timer-table.js'
import type { StateVersionChange } from './changes.js'
import type { HostDatabaseContext } from './meta-record.js'

type PendingCall = Pick<OutboxCall, 'method' | 'args'>

/**
 * After a rollback, converts timers and queued calls to the old contract where possible. This applies only if the undone upgrade was a
 * derived upgrade, or had only added to the contract. After other version changes, the function does nothing. It is idempotent.
 */
export async function convertPendingCallsAfterRollback(
  { db, plan }: HostDatabaseContext,
  code: LoadedCode,
  { from }: StateVersionChange
): Promise<void> {
  const { version, revision, contractId } = code.object
  const convert = plan.undoneExtensions
    ? createExtensionConverter(code.object)
    : code.reverse.get(from.current)?.toOldCall
  if (convert === undefined) return
  const undoneIds = plan.undoneExtensions ?? plan.reverse?.flatMap(each => each.contractId ?? []) ?? []
  const layer = new WriteLayer()
  for await (const part of iterateEntryChunks(iterateStoredEntries(db, outboxKeyRange)))
    for (const [key, value] of part) {
      const send = decodeOutboxCall(value)
      if (send === undefined || !undoneIds.includes(send.contractId ?? '')) continue
      const call = await tryToConvert(convert, send)
      // Do not convert a call to another method if it already has a sequence number. The call may have run, and the receiver would not
      // recognise it as a retry under a different method (§12).
      if (call === undefined || (send.session !== '' && call.method !== send.method)) continue
      layer.entries.set(key, encodeOutboxCall({ ...send, ...call, className: plan.className, version, contractId }))
    }
  const timers = new TimerTable(new StateStore(db, { sync: true, onBroken: () => undefined }), () => from)
  for (let undone = revision + 1; undone <= from.revision; undone++)
    for await (const timer of timers.queue(undone)) {
      const call = await tryToConvert(convert, timer)
      if (call !== undefined) timers.put(layer, timer.name, { ...timer, ...call, revision })
    }
  if (layer.entries.size > 0) await writeBatchSynced(db, layer)
}

/**
 * Returns a converter for pending calls after the rollback of an extension (an upgrade that only adds to the contract). The converter
 * rejects each call that uses an added method or field. It detects such calls with the old contract's validators, because the host no
 * longer loads the extension's code.
 */
function createExtensionConverter({ contract }: FacadeCode): NewToOldCallConverter {
  const inputs = collectArgumentValidators(contract)
  return async (method, given) => {
    const args = given as unknown[]
    const result = await inputs.get(method)?.validate(structuredClone(args))
    if (result === undefined || result.issues !== undefined) return undefined
    // Many validators drop an unknown field without an error, so also check that the validated arguments still contain everything that the
    // original arguments did.
    return findPathOfLostArrayItem(args, result.value as unknown[]) === undefined ? { method, args } : undefined
  }
}

async function tryToConvert(
  convert: NewToOldCallConverter,
  { method, args }: PendingCall
): Promise<PendingCall | undefined> {
  try {
    const call = await convert(method, decodeValue(args))
    return call && { method: call.method, args: encodeValue(call.args) }
  } catch {
    // A call that cannot be converted must not block the rollback, so it stays unchanged.
    return undefined
  }
}

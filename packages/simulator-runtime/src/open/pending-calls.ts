// The timers and queued calls of an extension or a derived upgrade name its contract, which peers may never serve again after a rollback.
// Most of these calls need nothing new, so the old contract can take them over.

import type { FacadeCode } from '../code/facade.js'
import type { LoadedCode } from '../code/load-code.js'
import { decodeValue, encodeValue } from '../codec/codec.js'
import { listInputs, type CallConverter } from '../definition/derive/methods.js'
import { findLostItem } from '../definition/derive/values.js'
import { decodeSend, encodeSend, outboxSpace, type Send } from '../outbox/send.js'
import { Layer } from '../state/layer.js'
import { partsOf, storedEntries } from '../state/merged-entries.js'
import { Store, writeLayerSynced } from '../state/store.js'
import { TimerTable } from '../timers/timer-table.js'
import type { StateChange } from './changes.js'
import type { RecordInit } from './record.js'

type PendingCall = Pick<Send, 'method' | 'args'>

/** If a change is such a rollback, moves each pending call that the old contract can express to that contract. It is safe to repeat. */
export async function maybeHandBackPendingCalls(
  { db, plan }: RecordInit,
  code: LoadedCode,
  { from }: StateChange
): Promise<void> {
  const { version, revision, contractId } = code.object
  const convert = plan.undoneExtensions
    ? createExtensionConverter(code.object)
    : code.reverse.get(from.current)?.toOldCall
  if (convert === undefined) return
  const undoneIds = plan.undoneExtensions ?? plan.reverse?.flatMap(each => each.contractId ?? []) ?? []
  const layer = new Layer()
  for await (const part of partsOf(storedEntries(db, outboxSpace)))
    for (const [key, value] of part) {
      const send = decodeSend(value)
      if (send === undefined || !undoneIds.includes(send.contractId ?? '')) continue
      const call = await tryToConvert(convert, send)
      // A call with a number may have run, and its receiver recognises the repeat only under the same method (§12).
      if (call === undefined || (send.session !== '' && call.method !== send.method)) continue
      layer.entries.set(key, encodeSend({ ...send, ...call, className: plan.className, version, contractId }))
    }
  const timers = new TimerTable(new Store(db, { sync: true, onBroken: () => undefined }), () => from)
  for (let undone = revision + 1; undone <= from.revision; undone++)
    for await (const timer of timers.queue(undone)) {
      const call = await tryToConvert(convert, timer)
      if (call !== undefined) timers.put(layer, timer.name, { ...timer, ...call, revision })
    }
  if (layer.entries.size > 0) await writeLayerSynced(db, layer)
}

/** The host no longer loads the extension, so it asks the old validators whether a call needs an addition. */
function createExtensionConverter({ contract }: FacadeCode): CallConverter {
  const inputs = listInputs(contract)
  return async (method, given) => {
    const args = given as unknown[]
    const result = await inputs.get(method)?.validate(structuredClone(args))
    if (result === undefined || result.issues !== undefined) return undefined
    // Many validators drop an unknown field without an error.
    return findLostItem(args, result.value as unknown[]) === undefined ? { method, args } : undefined
  }
}

async function tryToConvert(convert: CallConverter, { method, args }: PendingCall): Promise<PendingCall | undefined> {
  try {
    const call = await convert(method, decodeValue(args))
    return call && { method: call.method, args: encodeValue(call.args) }
  } catch {
    // One call must not block the rollback. It keeps its contract.
    return undefined
  }
}

// The timers and queued calls of an extension name its contract, which peers may never serve again after a rollback. Most of these calls use
// no addition, so the old contract can take them over.

import type { StateMeta } from '@instar/core'
import type { FacadeCode } from '../code/facade.js'
import { decodeValue } from '../codec/codec.js'
import { listInputs } from '../derive/methods.js'
import { findLostItem } from '../derive/values.js'
import { decodeSend, encodeSend, outboxSpace, type Send } from '../outbox/send.js'
import { Layer } from '../state/layer.js'
import { partsOf, storedEntries } from '../state/merged-entries.js'
import { Store, writeLayerSynced } from '../state/store.js'
import { TimerTable } from '../timers/timer-table.js'
import type { RecordInit } from './record.js'

/**
 * Moves the timers and queued calls of the plan's undone extensions to the old contract, if they need no addition. It is safe to repeat.
 *
 * @param meta the record from before the rollback
 */
export async function handBackPendingCalls({ db, plan }: RecordInit, old: FacadeCode, meta: StateMeta): Promise<void> {
  const { version, revision, contractId } = old
  const inputs = listInputs(old.contract)
  const layer = new Layer()
  for await (const part of partsOf(storedEntries(db, outboxSpace)))
    for (const [key, value] of part) {
      const send = decodeSend(value)
      if (send !== undefined && plan.undoneExtensions?.includes(send.contractId ?? '') && (await canRun(inputs, send)))
        layer.entries.set(key, encodeSend({ ...send, version, contractId }))
    }
  const timers = new TimerTable(new Store(db, { sync: true, onBroken: () => undefined }), () => meta)
  for (let undone = revision + 1; undone <= meta.revision; undone++)
    for await (const timer of timers.queue(undone))
      if (await canRun(inputs, timer)) timers.put(layer, timer.name, { ...timer, revision })
  if (layer.entries.size > 0) await writeLayerSynced(db, layer)
}

async function canRun(
  inputs: ReturnType<typeof listInputs>,
  { method, args }: Pick<Send, 'method' | 'args'>
): Promise<boolean> {
  try {
    const result = await inputs.get(method)?.validate(decodeValue(args))
    if (result === undefined || result.issues !== undefined) return false
    // Many validators drop an unknown field without an error.
    return findLostItem(decodeValue(args) as unknown[], result.value as unknown[]) === undefined
  } catch {
    // A validator that throws must not block the rollback. The call keeps its contract.
    return false
  }
}

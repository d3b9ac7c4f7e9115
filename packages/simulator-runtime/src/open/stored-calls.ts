// Timers, queued calls and dead letters are *stored calls*. Each records its contract, and is converted like stored data (§9):
//
// - A rollback converts the calls of the undone contract, because peers may never serve that contract again.
// - After the commit of an upgrade, the host converts the calls of older contracts in the background. Until then, the past simulation
//   objects run them. The peer does not retire a contract before that.
// - A stored call loses what the upgrade declares as lost, but a past simulation object would refuse it. So the trial already converts
//   such timers, and such calls of the object to itself.
// - The timers with `anyVersion` call the running object, so the switch itself converts them.
// - After a rollback or the restore of an older state, a converted call returns to the form that it had then.
//
// A call that another contract cannot express keeps its own. The status reports it if it cannot run.

import { messageOf } from '@instar/formats'
import {
  createUnchangedCallConverter,
  findFacadeCode,
  listContractSteps,
  tryToConvertCall,
  type ContractStep,
  type EncodedCall
} from '../code/call-conversion.js'
import type { FacadeCode } from '../code/facade.js'
import type { LoadedCode } from '../code/load-code.js'
import type { ServedVersionRegistry } from '../code/served-version-registry.js'
import { addEarlierCall, findEarlierCall, listCallsBefore } from '../codec/earlier-calls.js'
import type { Contract } from '../contract/contract.js'
import type { CallConverter } from '../definition/derive/methods.js'
import type { HostRuntimeInit } from '../host-types.js'
import { convertDeadLetters } from '../outbox/dead-letter.js'
import {
  decodeOutboxCall,
  encodeOutboxCall,
  mayReplaceQueuedCall,
  outboxKeyRange,
  type OutboxCallConverter,
  type StoredOutboxCall
} from '../outbox/outbox-call.js'
import type { Outbox } from '../outbox/outbox.js'
import { iterateEntryChunks, iterateStoredEntries } from '../state/merged-entries.js'
import { StateStore, writeBatchSynced } from '../state/store.js'
import { WriteLayer } from '../state/write-layer.js'
import { TimerTable } from '../timers/timer-table.js'
import { withConvertedCall, type StoredTimer } from '../timers/timer.js'
import type { TimerManager } from '../timers/timers.js'
import type { StateVersionChange } from '../record/changes.js'
import type { HostDatabaseContext } from '../record/meta-record.js'

/**
 * Converts the stored calls before a change of the state's version is recorded. It is idempotent. Only a rollback that keeps the writes of
 * its trial has work to do here.
 */
export async function convertStoredCallsForChange(
  { db, plan }: HostDatabaseContext,
  code: LoadedCode,
  { from }: StateVersionChange
): Promise<void> {
  const { object } = code
  const layer = new WriteLayer()
  const timers = new TimerTable(new StateStore(db, { sync: true, onBroken: () => undefined }), () => from)
  if (plan.rollBack === undefined) timers.recordAnyVersionRevision(layer)
  else if (plan.rollBack !== 'copy' && from.revision !== object.revision) {
    const reverse = code.reverse.get(from.current)
    const undone = reverse ?? findFacadeCode(code, each => each.revision === from.revision)
    const unchanged = createKeepingConverter(object.contract, undone?.contract, plan.undoneExtensions !== undefined)
    const convert = plan.undoneExtensions ? unchanged : reverse?.toOldCall
    await timers.convertAnyVersion(layer, object.revision, () => call => tryToConvertCall(convert ?? unchanged, call))
    const undoneIds = plan.undoneExtensions ?? plan.reverse?.flatMap(each => each.contractId ?? []) ?? []
    if (convert !== undefined) {
      const convertBack = async (call: StoredTimer | StoredOutboxCall): Promise<EncodedCall | undefined> =>
        call.earlier?.find(each => each.revision === object.revision) ?? tryToConvertCall(convert, call)
      const toOld: OutboxCallConverter = async send => {
        const call = undoneIds.includes(send.contractId ?? '') ? await convertBack(send) : undefined
        const earlier = listCallsBefore(send.earlier, object.revision)
        return call && readdress({ ...send, version: object.version, earlier }, call, object)
      }
      await convertQueuedCalls(db, toOld, layer)
      await convertDeadLetters(db, toOld, layer)
      for (let undone = object.revision + 1; undone <= from.revision; undone++)
        for await (const timer of timers.queue(undone)) {
          const call = await convertBack(timer)
          const earlier = listCallsBefore(timer.earlier, object.revision)
          if (call !== undefined)
            timers.put(layer, timer.name, withConvertedCall(timer, call, object.revision, earlier))
        }
    }
  }
  if (layer.entries.size > 0) await writeBatchSynced(db, layer)
}

/**
 * Adds the writes that convert the timers with `anyVersion` to the contract of the running object. A timer whose arguments do not fit that
 * contract keeps calling its own.
 * @param previous the code before a switch within this process
 */
export function convertAnyVersionTimers(
  timers: TimerTable,
  layer: WriteLayer,
  code: LoadedCode,
  previous: LoadedCode = code
): Promise<void> {
  const { object } = code
  return timers.convertAnyVersion(layer, object.revision, revision => {
    const isOwn = (each: FacadeCode): boolean => each.revision === revision
    const own = findFacadeCode(code, isOwn)
    const all = own ? listContractSteps(code, own, revision < object.revision ? 'newer' : 'older') : []
    const count = all.findIndex(each => each.to === object) + 1
    const steps = count > 0 ? all.slice(0, count) : all
    // The steps end early at a hand-written upgrade. The call then passes only if that upgrade has kept the types of its method.
    const reached = (steps.at(-1)?.to ?? own ?? findFacadeCode(previous, isOwn))?.contract
    const rest = count > 0 ? [] : [createKeepingConverter(object.contract, reached, revision < object.revision)]
    const convert = chainConverters([...steps.map(each => each.convertStored), ...rest])
    return call => tryToConvertCall(convert, call)
  })
}

/**
 * Returns a converter that changes nothing, and accepts only the calls that mean the same in the contract `to`.
 * @param from the contract of the calls, if it is loaded
 * @param isExtension whether one contract is known to extend the other. If neither is known, only calls without arguments pass
 */
function createKeepingConverter(to: Contract, from: Contract | undefined, isExtension: boolean): CallConverter {
  const keep = createUnchangedCallConverter(to, from)
  if (from !== undefined || isExtension) return keep
  return async (method, args) => ((args as unknown[]).length === 0 ? keep(method, args) : undefined)
}

interface StoredCallConverterInit extends Pick<HostRuntimeInit, 'log' | 'onUnconvertedCalls' | 'peer'> {
  readonly simulations: ServedVersionRegistry
  readonly outbox: Outbox
  readonly timers: TimerManager
}

/** Converts the stored calls of old contracts in the background. Most of them wait until the object can no longer roll back. */
export class StoredCallConverter {
  readonly #init: StoredCallConverterInit
  readonly #stopping = new AbortController()
  #running: Promise<void> = Promise.resolve()

  constructor(init: StoredCallConverterInit) {
    this.#init = init
  }

  /** Resolves when no conversion is running. */
  get settled(): Promise<void> {
    return this.#running
  }

  /** Call this when the host begins to serve, and after each switch. */
  start(): void {
    const { simulations, outbox, timers, log, onUnconvertedCalls } = this.#init
    const { code, isOnTrial } = simulations
    const pending = code.past.filter(
      each =>
        each.derivedMethods !== undefined && (timers.hasRevision(each.revision) || outbox.hasContract(each.contractId))
    )
    onUnconvertedCalls?.(pending.map(each => each.revision))
    this.#running = this.#running
      .then(() => this.#restoreEarlierForms(code.object))
      .then(() => (pending.length === 0 ? undefined : this.#convert(code, pending, isOnTrial)))
      .catch((error: unknown) => log.warn({ err: error }, `stored calls could not be converted: ${messageOf(error)}`))
  }

  stop(): Promise<void> {
    this.#stopping.abort()
    return this.#running
  }

  async #restoreEarlierForms({ revision, version }: FacadeCode): Promise<void> {
    const { outbox, timers } = this.#init
    for (const later of timers.listRevisionsAfter(revision))
      await timers.convert(later, this.#stopping.signal, timer => {
        const call = findEarlierCall(timer.earlier, revision)
        return Promise.resolve(
          call && withConvertedCall(timer, call, call.revision, listCallsBefore(timer.earlier, call.revision))
        )
      })
    if (!outbox.hasVersionAfter(version)) return
    await outbox.convertCalls(send => {
      const call = send.version > version ? findEarlierCall(send.earlier, revision) : undefined
      if (call === undefined) return Promise.resolve(undefined)
      const { method, args, className = send.className, contractId } = call
      const earlier = listCallsBefore(send.earlier, call.revision)
      return Promise.resolve({ ...send, version, method, args, className, contractId, earlier })
    })
  }

  async #convert(code: LoadedCode, pending: readonly FacadeCode[], isOnTrial: boolean): Promise<void> {
    const { simulations, outbox, timers, onUnconvertedCalls, peer } = this.#init
    const { signal } = this.#stopping
    for (const from of pending) {
      const steps = listContractSteps(code, from, 'newer').filter(each => each.to.role !== 'future')
      const move = async (call: EncodedCall): Promise<MovedCall | undefined> => {
        if (!isOnTrial) return convertAsFarAsPossible(steps, 'convertStored', call)
        if ((await convertAsFarAsPossible(steps, 'convert', call))?.to === steps.at(-1)?.to) return undefined
        const moved = await convertAsFarAsPossible(steps, 'convertStored', call)
        return moved?.to === steps.at(-1)?.to ? moved : undefined
      }
      await outbox.convertCalls(async send => {
        const isDue = send.contractId === from.contractId && (!isOnTrial || send.peer === peer)
        const moved = isDue ? await move(send) : undefined
        const earlier = addEarlierCall(send.earlier, { ...send, revision: from.revision })
        return (
          moved &&
          readdress({ ...send, earlier, version: Math.max(send.version, moved.to.revision) }, moved.call, moved.to)
        )
      })
      await timers.convert(from.revision, signal, async timer => {
        const moved = await move(timer)
        return moved && withConvertedCall(timer, moved.call, moved.to.revision, addEarlierCall(timer.earlier, timer))
      })
    }
    if (!isOnTrial && !signal.aborted && simulations.code === code) onUnconvertedCalls?.([])
  }
}

/** A converted call, and the code that serves its contract. */
interface MovedCall {
  readonly call: EncodedCall
  readonly to: FacadeCode
}

async function convertAsFarAsPossible(
  steps: readonly ContractStep[],
  converter: 'convert' | 'convertStored',
  original: EncodedCall
): Promise<MovedCall | undefined> {
  let moved: MovedCall | undefined
  for (const step of steps) {
    const call = await tryToConvertCall(step[converter], moved?.call ?? original)
    if (call === undefined) break
    moved = { call, to: step.to }
  }
  return moved
}

function chainConverters(converters: readonly CallConverter[]): CallConverter {
  return async (method, args) => {
    let call: Awaited<ReturnType<CallConverter>> = { method, args: args as unknown[] }
    for (const convert of converters) call &&= await convert(call.method, call.args)
    return call
  }
}

function readdress(
  send: StoredOutboxCall,
  { method, args }: EncodedCall,
  { className, contractId }: FacadeCode
): StoredOutboxCall {
  return { ...send, method, args, className, contractId }
}

async function convertQueuedCalls(
  db: HostDatabaseContext['db'],
  convert: OutboxCallConverter,
  layer: WriteLayer
): Promise<void> {
  for await (const part of iterateEntryChunks(iterateStoredEntries(db, outboxKeyRange)))
    for (const [key, value] of part) {
      const send = decodeOutboxCall(value)
      const converted = send && (await convert(send))
      if (converted && mayReplaceQueuedCall(send, converted)) layer.entries.set(key, encodeOutboxCall(converted))
    }
}

// Converts a call to another contract without running it (§9). The converters are those of the derived simulation objects that the host has
// loaded, so the converted call means what the original means.

import { CallError, messageOf } from '@instar/formats'
import { decodeValue, encodeValue } from '../codec/codec.js'
import { isBuiltInMethod } from '../codec/value-call.js'
import type { Contract } from '../contract/contract.js'
import { compareContractTypes, serialiseContractTypes } from '../definition/derive/derive.js'
import { collectArgumentValidators, createCallConverter, type CallConverter } from '../definition/derive/methods.js'
import { findPathOfLostArrayItem } from '../definition/derive/values.js'
import type { HostRuntimeInit, OutgoingCall } from '../host-types.js'
import type { FacadeCode } from './facade.js'
import type { LoadedCode } from './load-code.js'

/** A method and its encoded arguments. */
export type EncodedCall = Pick<OutgoingCall, 'method' | 'args'>

/** The step from one served contract to the next older or newer one. */
export interface ContractStep {
  readonly to: FacadeCode
  readonly convert: CallConverter
  /** Like `convert`, but for a timer, a queued call or a dead letter. Such a call loses what the upgrade declares as lost. */
  readonly convertStored: CallConverter
  /** Converts the result of the converted call back. `method` is the name of the original method. */
  readonly convertResult: (method: string, result: unknown) => unknown
}

/** Lists the steps from a contract through the older or the newer ones, until an upgrade that is not derived. */
export function listContractSteps(code: LoadedCode, from: FacadeCode, direction: 'older' | 'newer'): ContractStep[] {
  const oldestFirst = [...code.past.toReversed(), code.object, ...code.future]
  const line = direction === 'newer' ? oldestFirst : oldestFirst.toReversed()
  const steps: ContractStep[] = []
  for (const to of line.slice(line.indexOf(from) + 1)) {
    const step = findStep(steps.at(-1)?.to ?? from, to)
    if (step === undefined) break
    steps.push(step)
  }
  return steps
}

/** Returns the code that serves the first contract for which `matches` is true. */
export function findFacadeCode(code: LoadedCode, matches: (each: FacadeCode) => boolean): FacadeCode | undefined {
  return [code.object, ...code.past, ...code.future].find(matches)
}

/** Returns `undefined` if the other contract cannot express the call. Never throws. */
export async function tryToConvertCall(
  convert: CallConverter,
  { method, args }: EncodedCall
): Promise<EncodedCall | undefined> {
  try {
    const call = await convert(method, decodeValue(args))
    return call && { method: call.method, args: encodeValue(call.args) }
  } catch {
    // The call keeps its contract, and the status reports it if it cannot run.
    return undefined
  }
}

/**
 * Returns a converter that changes nothing. It accepts a call only if the contract `to` keeps all its arguments.
 * @param from the contract of the calls, if it is loaded. The method must then have the same types in `to`, or extended ones
 */
export function createUnchangedCallConverter(to: Contract, from?: Contract): CallConverter {
  const inputs = collectArgumentValidators(to)
  const changed = new Set(Object.keys(from?.methods ?? {}).filter(name => hasChangedMethod(name, from as Contract, to)))
  return async (method, given) => {
    const args = given as unknown[]
    const result = await inputs.get(method)?.validate(structuredClone(args))
    if (result === undefined || result.issues !== undefined || (args.length > 0 && changed.has(method)))
      return undefined
    // Many validators drop an unknown field without an error.
    return findPathOfLostArrayItem(args, result.value as unknown[]) === undefined ? { method, args } : undefined
  }
}

/**
 * Wraps the function that calls other peers. If the receiver does not serve the called contract, the call goes to the nearest contract that
 * the receiver serves, and that can express the call.
 */
export function withContractFallback(
  outgoing: HostRuntimeInit['outgoing'],
  loaded: () => LoadedCode | undefined
): HostRuntimeInit['outgoing'] {
  return async call => {
    const code = loaded()
    const hasOthers = code !== undefined && code.past.length + code.future.length > 0 && call.contractId !== undefined
    const own = hasOthers ? findFacadeCode(code, each => each.contractId === call.contractId) : undefined
    const paths = code && own ? [listContractSteps(code, own, 'older'), listContractSteps(code, own, 'newer')] : []
    if (paths.every(each => each.length === 0)) return outgoing(call)
    const rejection = await sendIfServed(outgoing, call)
    if (!(rejection instanceof CallError)) return rejection
    for (const steps of paths) {
      const response = await sendAlong(steps, outgoing, call)
      if (response !== undefined) return response
    }
    // The outbox retries by itself. For another call, the peer now waits until the receiver serves the contract.
    if (call.request !== undefined || isBuiltInMethod(call.method)) throw rejection
    return outgoing(call)
  }
}

/** Converts a call step by step, until the receiver serves its contract. Returns `undefined` if the call has not run. */
async function sendAlong(
  [step, ...later]: readonly ContractStep[],
  outgoing: HostRuntimeInit['outgoing'],
  call: OutgoingCall
): Promise<Uint8Array | undefined> {
  const isBuiltIn = isBuiltInMethod(call.method)
  const convert = call.request === undefined ? step?.convert : step?.convertStored
  const converted = convert && (isBuiltIn ? call : await tryToConvertCall(convert, call))
  if (step?.to.contractId === undefined || converted === undefined) return undefined
  const next = { ...call, ...converted, className: step.to.className, contractId: step.to.contractId }
  const sent = await sendIfServed(outgoing, next)
  const response = sent instanceof CallError ? await sendAlong(later, outgoing, next) : sent
  // The outbox ignores results.
  if (response === undefined || isBuiltIn || call.request !== undefined) return response
  try {
    return encodeValue(step.convertResult(call.method, decodeValue(response)))
  } catch (error) {
    const message = `the result of version ${step.to.revision} cannot be converted: ${messageOf(error)}`
    throw new CallError('OutOfContract', { message, executed: call.kind === 'query' ? 'no' : 'unknown' })
  }
}

const unservedCodes: readonly string[] = ['NotYet', 'Retired', 'Superseded', 'UnknownVersion']

/** Returns the response, or the error with which the receiver has rejected the contract. @throws CallError for other errors */
async function sendIfServed(
  outgoing: HostRuntimeInit['outgoing'],
  call: OutgoingCall
): Promise<Uint8Array | CallError> {
  try {
    return await outgoing({ ...call, hasFallback: true })
  } catch (error) {
    if (!(error instanceof CallError) || !unservedCodes.includes(error.code)) throw error
    if (error.detail.executed !== 'no' || error.detail.isStored === true) throw error
    return error
  }
}

/** Caches the steps that begin at a contract, by the code of the contract at which they end. */
const stepCache = new WeakMap<FacadeCode, WeakMap<FacadeCode, ContractStep>>()

function findStep(from: FacadeCode, to: FacadeCode): ContractStep | undefined {
  const isUp = from.revision < to.revision
  const [old, next] = isUp ? [from, to] : [to, from]
  const methods = (old.role === 'past' ? old : next).derivedMethods
  if (methods === undefined) return undefined
  const known = stepCache.get(from) ?? new WeakMap<FacadeCode, ContractStep>()
  if (!known.has(to)) {
    const inputs = { old: collectArgumentValidators(old.contract), new: collectArgumentValidators(next.contract) }
    const convertResult = (method: string, result: unknown): unknown =>
      methods.find(each => each[isUp ? 'old' : 'new'] === method)?.result[isUp ? 'down' : 'up'](result)
    const create = (isStored: boolean) => createCallConverter(isUp ? 'past' : 'future', methods, inputs, isStored)
    known.set(to, { to, convert: create(false), convertStored: create(true), convertResult })
    stepCache.set(from, known)
  }
  return known.get(to)
}

/** Whether a method has other types in two contracts, and neither only extends the other. */
export function hasChangedMethod(name: string, ...[from, to]: [Contract, Contract]): boolean {
  const pick = (contract: Contract) =>
    serialiseContractTypes({
      ...contract,
      methods: Object.fromEntries(Object.entries(contract.methods).filter(([each]) => each === name))
    })
  const isExtendedBy = (a: Contract, b: Contract): boolean =>
    compareContractTypes(pick(a), pick(b)).differences.every(each => each.isUncertain)
  return !isExtendedBy(from, to) && !isExtendedBy(to, from)
}

import { lowestRunnableVersion } from '@instar/core'
import {
  CallError,
  findCalledContractId,
  InstarError,
  listVersionsWithContract,
  type ClassNameAndVersion
} from '@instar/formats'
import type { Driver } from '@instar/driver'
import type { PeerRpcService } from '@instar/gateway'
import type { ClientOf, Contract } from '@instar/simulator-runtime'
import { callWithCodec, createClientStub, watchWithCodec } from '@instar/simulator-runtime/codec'
import { filterByFingerprint, findMethodWithOpaqueSchema, fingerprintContract } from '@instar/simulator-runtime/web'
import type { Engine } from '../engine/engine.js'

/** Options for all calls to a peer's own service. */
export interface OwnObjectOptions {
  /** A version that has the contract to call. If omitted, the peer looks for a served contract with the same methods and types. */
  readonly version?: number
  /** Time limit of each call and of the first result of `watch`, including retries. Default 10 s. */
  readonly deadlineMs?: number
}

interface OwnObjectInit {
  readonly engine: Pick<Engine, 'state' | 'routes'>
  readonly driver: Pick<Driver, 'lastServed'>
  readonly rpc: Pick<PeerRpcService, 'call' | 'watch'>
  /** Aborts when the peer stops. */
  readonly signal: AbortSignal
}

/**
 * Creates the client stub that `peer.object` returns. The stub chooses the version anew for each attempt of a call, so it keeps working
 * after an upgrade that keeps the contract.
 */
export function createOwnServiceStub<C extends Contract>(
  init: OwnObjectInit,
  contract: C,
  { version, deadlineMs: remainingMs = 10_000 }: OwnObjectOptions
): ClientOf<C> {
  const { engine, rpc, signal } = init
  const { peer } = engine.state.config
  const className = contract.name
  // Resolve the contract's id only once. Otherwise a later contract with the same methods and types would make the lookup ambiguous, and
  // break an application that is already running.
  let contractId: string | undefined
  const at = (): ClassNameAndVersion => {
    if (engine.state.isWithoutService)
      throw new CallError('UnknownClass', {
        message: 'this peer has no service: call another peer with @instar/client'
      })
    contractId ??= findContractId(init, contract, version)
    return chooseVersion(engine, className, contractId)
  }
  return createClientStub(contract, {
    call: (method, kind, values) =>
      callWithCodec(`${className}.${method}`, values, args => {
        if (signal.aborted)
          throw new InstarError('Stopped', `The peer has stopped, so it cannot call ${className}.${method}.`)
        const call = { peer, className, version: 0, method, kind, args, remainingMs, hops: 0, trail: '' }
        // Derive a separate signal for each call, because Node prints a warning if one signal has many listeners.
        return rpc.call({ ...call, at, signal: AbortSignal.any([signal]) })
      }),
    watch: (method, values, options) =>
      watchWithCodec(`${className}.${method}`, values, options, query =>
        rpc.watch({ ...query, peers: () => [peer], at, method, remainingMs })
      )
  })
}

const nameVersionHint = 'name its version with peer.object(contract, { version })'

/**
 * Returns the id of the contract to call. If `version` is given, this is the contract of that version. Otherwise it is the served contract
 * that has the same methods and types as `contract`.
 * @throws CallError NotYet if the peer may serve the contract later, or InvalidInput if the contract cannot be identified without `version`
 */
function findContractId({ engine, driver }: OwnObjectInit, contract: Contract, version: number | undefined): string {
  const { log } = engine.state
  const className = contract.name
  const facades = driver.lastServed()?.facades
  if (facades === undefined)
    throw createNotYetError(
      'the service has not started yet: call peer.start(), and check the peer with `instar status`'
    )
  if (version !== undefined) {
    const id = log[version - 1] && findCalledContractId(log, { className, version })
    if (id !== undefined) return id
    throw createNotYetError(
      `this peer knows no version ${version} of ${className}: \`instar status\` lists the versions`
    )
  }
  const opaque = findMethodWithOpaqueSchema(contract)
  if (opaque !== undefined)
    throw new CallError('InvalidInput', {
      message: `the contract cannot be recognised, because the types of ${className}.${opaque.name} cannot be inspected: ${nameVersionHint}`
    })
  const revisions = filterByFingerprint(facades, fingerprintContract(contract)).map(each => each.revision)
  const [id, other] = new Set(revisions.map(each => findCalledContractId(log, { className, version: each })))
  if (id === undefined)
    throw createNotYetError(
      `no served version has this contract of ${className}: import a served contract, or ${nameVersionHint}`
    )
  if (other === undefined) return id
  throw new CallError('InvalidInput', {
    message: `this contract of ${className} looks like those of the versions ${revisions.join(' and ')}: ${nameVersionHint}`
  })
}

function createNotYetError(message: string): CallError {
  return new CallError('NotYet', { message, retryAfterMs: 100 })
}

/**
 * Chooses the version to call. Prefers the newest committed version, because a rollback cannot remove it. If the peer serves no version
 * with this contract, returns a version that is not served. The call then fails in the router, whose error explains the reason.
 */
function chooseVersion(engine: OwnObjectInit['engine'], className: string, contractId: string): ClassNameAndVersion {
  const versions = listVersionsWithContract(engine.state.log, className, contractId)
  const { entries } = engine.routes()
  const isServed = ({ version }: ClassNameAndVersion): boolean =>
    entries.findLast(each => each.version === version)?.state === 'served'
  const floor = lowestRunnableVersion(engine.state)
  const chosen =
    versions.find(each => each.version <= floor && isServed(each)) ?? versions.findLast(isServed) ?? versions[0]
  if (chosen !== undefined) return chosen
  throw new CallError('Diverged', { message: `the root has rejected the version with this contract of ${className}` })
}

// libp2p dials a peer's addresses sequentially, so one unreachable LAN address delays all others until its timeout. libp2p also does not
// report which address had which error. This file therefore dials like a browser (Happy Eyeballs, RFC 8305). The next dial starts as soon
// as the previous one has failed, or has had no response for a moment. Direct addresses are dialled before relayed ones.

import { setTimeout as wait } from 'node:timers/promises'
import { messageOf } from '@instar/formats'
import type { Connection, Libp2p } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import { multiaddr } from '@multiformats/multiaddr'
import { relayAddressOf } from './addresses.js'

/** An address that could not be reached, and the reason in a few words. */
export interface AddressFailure {
  readonly address: string
  readonly error: string
}

/** No address of a peer could be reached. */
export class DialFailure extends Error {
  readonly failures: readonly AddressFailure[]

  constructor(failures: readonly AddressFailure[]) {
    super(failures.length === 0 ? 'no address is known' : formatDialFailures(failures))
    this.failures = failures
  }
}

/** Formats failed dials as one line that lists each address with its error. Peer ids are left out. */
export function formatDialFailures(failures: readonly AddressFailure[]): string {
  const placeOf = (address: string) =>
    `${relayAddressOf(address) === undefined ? '' : 'the relay '}${address.replace(/\/p2p\/.*/, '')}`
  return [...new Set(failures.map(({ address, error }) => `${placeOf(address)} (${error})`))].join(', ')
}

/** The timeout for dialling one address, including the handshake. */
export const dialTimeoutMs = 9000
/**
 * How long to wait before dialling the next address. `silent` applies while the current address has not responded, and `answering` applies
 * once its handshake has begun.
 */
const nextDialDelayMs = { silent: 300, answering: 5000 }

interface DialAttempt {
  readonly outcome: Promise<Connection | AddressFailure>
  isResponding(): boolean
}

/** Opens the connections of a libp2p node. Concurrent callers share one dial per address. */
export class Connector {
  readonly #node: Libp2p
  readonly #attempts = new Map<string, DialAttempt>()
  /**
   * One callback for each running call of `#raceDials`. Whenever a connection opens, each callback checks whether the peer that it is
   * dialling is now connected.
   */
  readonly #races = new Set<() => void>()

  constructor(node: Libp2p) {
    this.#node = node
    node.addEventListener('connection:open', () => {
      for (const check of this.#races) queueMicrotask(check)
    })
  }

  /** Returns the best open connection to a peer: a direct one if possible, and the newest, because an older one may have died unnoticed. */
  findBestConnection(peer: string): Connection | undefined {
    const open = this.#node.getConnections(peerIdFromString(peer)).filter(({ status }) => status === 'open')
    return open.findLast(({ direct }) => direct) ?? open.at(-1)
  }

  /**
   * Returns the best open connection to the peer. Without one, dials the addresses and returns the first connection that opens.
   * @throws DialFailure
   */
  connect(peer: string, addresses: readonly string[]): Promise<Connection> {
    const ordered = new Set([...addresses.filter(isDirect), ...addresses])
    return this.#raceDials([...ordered], () => this.findBestConnection(peer))
  }

  /** Like {@link connect}, but uses no relay. */
  connectDirectly(peer: string, addresses: readonly string[]): Promise<Connection> {
    return this.#raceDials(addresses.filter(isDirect), () => this.#findDirectConnection(peer))
  }

  #findDirectConnection(peer: string): Connection | undefined {
    const best = this.findBestConnection(peer)
    return best?.direct === true ? best : undefined
  }

  async #raceDials(addresses: readonly string[], existing: () => Connection | undefined): Promise<Connection> {
    const won = Promise.withResolvers<Connection>()
    // Watch for new connections too, because the other peer may connect to this one while a dial to one of its addresses is still pending.
    const check = (): void => {
      const found = existing()
      if (found !== undefined) won.resolve(found)
    }
    check()
    this.#races.add(check)
    const outcomes: Array<DialAttempt['outcome']> = []
    for (const address of addresses) {
      if (existing() !== undefined) break
      const attempt = this.#dialAddress(address)
      outcomes.push(attempt.outcome)
      const ended = attempt.outcome.then(outcome => ('error' in outcome ? undefined : won.resolve(outcome)))
      const allow = (ms: number) => Promise.race([won.promise, ended, wait(ms, undefined, { ref: false })])
      await allow(nextDialDelayMs.silent)
      if (attempt.isResponding()) await allow(nextDialDelayMs.answering)
    }
    const first = await Promise.race([won.promise, Promise.all(outcomes)])
    this.#races.delete(check)
    if (Array.isArray(first)) throw new DialFailure(first.filter(each => 'error' in each))
    return first
  }

  #dialAddress(address: string): DialAttempt {
    const pending = this.#attempts.get(address)
    if (pending !== undefined) return pending
    const relay = relayAddressOf(address)
    let toRelay: DialAttempt | undefined
    let isResponding = false
    const dial = async (): DialAttempt['outcome'] => {
      if (relay !== undefined && this.#findDirectConnection(relay.slice(relay.lastIndexOf('/') + 1)) === undefined) {
        toRelay = this.#dialAddress(relay)
        const outcome = await toRelay.outcome
        if ('error' in outcome) return { address, error: outcome.error }
      }
      isResponding = relay !== undefined
      return this.#node.dial(multiaddr(address), {
        force: true,
        signal: AbortSignal.timeout(dialTimeoutMs),
        onProgress: ({ type }) => void (isResponding ||= type.startsWith('upgrader:'))
      })
    }
    const outcome = dial()
      .catch((thrown: unknown) => ({ address, error: describeDialError(thrown) }))
      .finally(() => this.#attempts.delete(address))
    const attempt = { outcome, isResponding: () => isResponding || toRelay?.isResponding() === true }
    this.#attempts.set(address, attempt)
    return attempt
  }
}

function isDirect(address: string): boolean {
  return relayAddressOf(address) === undefined
}

const knownErrors: ReadonlyArray<readonly [RegExp, string]> = [
  [/ECONNREFUSED/, 'refused'],
  [/ENETUNREACH|EHOSTUNREACH|EADDRNOTAVAIL/, 'no route'],
  [/ENOTFOUND|EAI_AGAIN/, 'its name does not resolve'],
  [/UnexpectedPeer|identity key|expected remote peer|dial self/, 'another identity'],
  [/NO_RESERVATION|CONNECTION_FAILED/, 'the peer is not connected to it'],
  [/RESOURCE_LIMIT_EXCEEDED/, 'it is full'],
  [/DialDenied/, 'banned by this peer'],
  [/ETIMEDOUT|Timeout|Abort/i, 'timed out'],
  [/ECONNRESET|EPIPE|Unexpected ?EOF|reset|closed/i, 'closed by the other end']
]

function describeDialError(thrown: unknown): string {
  const text = thrown instanceof AggregateError ? thrown.errors.join() : String(thrown)
  return knownErrors.find(([pattern]) => pattern.test(text))?.[1] ?? messageOf(thrown, 100)
}

import { createHash, hash } from 'node:crypto'
import { CallError, InFlightMap, messageOf } from '@instar/formats'
import { otherHeadersReason } from '@instar/simulator-runtime/codec'
import type { Logger } from 'pino'
import type { AdmittedHttpExchange } from './exchange.js'
import { bodyHeaders, credentialHeaderPattern, omitHeaders } from './headers.js'
import type { IdempotencyKeyRecord, IdempotencyKeyStore } from './idempotency-key-store.js'
import type { HttpLimits } from './limits.js'
import { HttpRejection, type BufferedResponse } from './problem.js'

/** How to send a request that has an Idempotency-Key. */
export interface IdempotentSendOptions {
  /** The session in which the host process runs the request, so that it can deduplicate retries. Undefined if the service is a program. */
  readonly session: string | undefined
  /** Whether the request is a retry, which may already have run in this session. */
  readonly isRepeat: boolean
  /** Whether the response belongs to the request's headers, so that a retry with other values must not get it. */
  readonly isBound: boolean
}

interface IdempotentRequest {
  readonly openSession: () => Promise<string | undefined>
  /** Sends the request and responds to the caller. Returns the response if it can be stored for retries. */
  readonly send: (keyed: IdempotentSendOptions) => Promise<BufferedResponse | undefined>
}

interface RequestIdentity extends Pick<IdempotentSendOptions, 'isBound'> {
  readonly fingerprint: string
}

/** A margin for the time that a retry spends in transit. It is added to the age in the retry's header `instar-retry-age`. */
const transitMarginMs = 10_000
const randomKeyPattern = /^[\da-f]{32}$/

/** Runs a request with an Idempotency-Key at most once. Each retry with the same key gets the first response. */
export class IdempotencyHandler {
  readonly #store: IdempotencyKeyStore
  readonly #limits: HttpLimits
  readonly #log: Pick<Logger, 'warn'>
  readonly #running = new InFlightMap<string, Promise<void>>()
  /** An in-memory cache of the newest responses that are too large for the key store. The map's key is the request's session. */
  readonly #recent = new Map<string, NonNullable<IdempotencyKeyRecord['outcome']>>()
  #recentBytes = 0

  constructor(store: IdempotencyKeyStore, limits: HttpLimits, log: Pick<Logger, 'warn'>) {
    this.#store = store
    this.#limits = limits
    this.#log = log
  }

  /** Handles a request with an Idempotency-Key. A retry waits until the first request has finished. @throws CallError, HttpRejection */
  async handle(exchange: AdmittedHttpExchange, givenKey: string, request: IdempotentRequest): Promise<void> {
    if (givenKey === '') throw new CallError('InvalidInput', { message: 'The Idempotency-Key is empty: send a UUID.' })
    // The headers of `@instar/client/fetch` can change between two attempts, as the cookies do in a login. Ignoring them is safe, because that
    // client's Idempotency-Key is random and cannot be guessed, so the key itself acts as a credential.
    const isBound = exchange.head.contract === undefined || !randomKeyPattern.test(givenKey)
    const fingerprint = fingerprintRequest(exchange, isBound, await exchange.readAll(this.#limits.jsonBytesMax))
    const key = hash('sha256', givenKey, 'base64url')
    const id = `${exchange.caller} ${key}`
    const run = (): Promise<void> => this.#handleExclusively(exchange, key, { fingerprint, isBound }, request)
    const done = this.#running.get(id)?.then(run, run) ?? run()
    this.#running.set(id, done)
    try {
      await done
    } finally {
      if (this.#running.get(id) === done) this.#running.delete(id)
    }
  }

  async #handleExclusively(
    exchange: AdmittedHttpExchange,
    key: string,
    identity: RequestIdentity,
    request: IdempotentRequest
  ): Promise<void> {
    const { caller } = exchange
    const { fingerprint, isBound } = identity
    const known = await this.#store.get(caller, key).catch(this.#throwStoreError)
    if (known !== undefined) return this.#handleRetry(exchange, known, identity, request)
    this.#assertNotEvicted(exchange)
    const session = await request.openSession()
    const record = await this.#store.begin(caller, key, fingerprint, session).catch(this.#throwStoreError)
    // A failed write is safe here. The stored record still says that the request has started, so a retry will not run it again.
    const end = (answer?: BufferedResponse): Promise<void> => {
      const headersHash = isBound ? answer && hashDecisiveHeaders(exchange, answer, session) : undefined
      return this.#store.end(caller, key, { ...record, headersHash }, answer).catch(this.#warn)
    }
    try {
      const answer = await request.send({ session, isRepeat: false, isBound })
      if (answer !== undefined && answer.body.byteLength <= this.#limits.keptBytesMax) await end(answer)
      else if (answer && session && !isBound) this.#cacheInMemory(session, answer)
    } catch (thrown) {
      if (thrown instanceof HttpRejection || (thrown instanceof CallError && thrown.detail.executed === 'no'))
        await end()
      throw thrown
    }
  }

  async #handleRetry(
    exchange: AdmittedHttpExchange,
    known: IdempotencyKeyRecord,
    { fingerprint, isBound }: RequestIdentity,
    request: IdempotentRequest
  ): Promise<void> {
    const { session, headersHash, outcome = this.#recent.get(session ?? '') } = known
    if (known.fingerprint !== fingerprint) throw createKeyReusedError()
    if (outcome && headersHash !== undefined && headersHash !== hashDecisiveHeaders(exchange, outcome.answer, session))
      throw createKeyReusedError()
    if (outcome !== undefined && !this.#store.hasRolledBack(outcome)) {
      exchange.reply({ ...outcome.answer, headers: [...outcome.answer.headers, 'idempotent-replayed', 'true'] })
    } else if (session !== undefined) {
      // Only the host has the outcome, so the host compares the headers.
      await request.send({ session, isRepeat: true, isBound }).catch((thrown: unknown) => {
        throw thrown instanceof CallError && thrown.detail.reason === otherHeadersReason
          ? createKeyReusedError()
          : thrown
      })
    } else {
      const why =
        outcome === undefined
          ? 'it was interrupted, or its response was too large to store'
          : 'a rollback or a restore at this peer may have undone it since'
      const message = `The request with this Idempotency-Key was sent before, but ${why}. Read the data to see whether it took effect.`
      throw new CallError('AnswerTooOld', { message, executed: 'unknown' })
    }
  }

  /**
   * Rejects a retry whose key may have been evicted. All public callers share one ring buffer of keys, so a flood of requests can evict a
   * key between two attempts.
   */
  #assertNotEvicted({ caller, head }: AdmittedHttpExchange): void {
    const age = head.headers['instar-retry-age']
    if (age === undefined || !this.#store.hasEvictedWithin(caller, Number(age) + transitMarginMs)) return
    const message =
      'This peer may have evicted the Idempotency-Key. Read the data to see whether the request took effect.'
    throw new CallError('SessionLost', { message, executed: 'unknown' })
  }

  #cacheInMemory(session: string, answer: BufferedResponse): void {
    this.#recent.set(session, this.#store.toOutcome(answer))
    this.#recentBytes += answer.body.byteLength
    for (const [oldest, outcome] of this.#recent) {
      if (this.#recentBytes <= this.#limits.recentBytesMax) return
      this.#recent.delete(oldest)
      this.#recentBytes -= outcome.answer.body.byteLength
    }
  }

  readonly #warn = (thrown: unknown): void => {
    this.#log.warn(`an Idempotency-Key cannot be stored: ${messageOf(thrown)}`)
  }

  readonly #throwStoreError = (thrown: unknown): never => {
    this.#warn(thrown)
    throw new CallError('Busy', { message: 'This peer cannot store the Idempotency-Key now.', retryAfterMs: 1000 })
  }
}

function createKeyReusedError(): HttpRejection {
  return new HttpRejection(
    'KeyReused',
    'This Idempotency-Key was used with another URL, version or body, or with other headers such as a login. That request may have run: read the data to see whether it took effect. Use a new random key for a new request.'
  )
}

/**
 * Hashes the request headers on which a response depends. `Vary` lists all headers that a class has read. A program, which has no session,
 * rarely lists its credentials there, so each header that is named like a credential counts too.
 */
function hashDecisiveHeaders(
  exchange: AdmittedHttpExchange,
  answer: BufferedResponse,
  session: string | undefined
): string {
  const vary = omitHeaders(answer.headers, { has: name => name !== 'vary' }).filter((_, at) => at % 2 === 1)
  const listed = new Set(
    vary
      .join()
      .toLowerCase()
      .match(/[^\s,]+/g)
  )
  const isDecisive = (name: string): boolean =>
    listed.has(name) || listed.has('*') || (session === undefined && credentialHeaderPattern.test(name))
  const headers = exchange.buildForwardedHeaders(bodyHeaders)
  const lines = headers.flatMap((name, at) => (at % 2 === 0 && isDecisive(name) ? `${name}:${headers[at + 1]}` : []))
  return hash('sha256', lines.sort().join('\n'), 'base64url')
}

/** Hashes a request. `Authorization` and `Cookie` count even if the service does not read them, because a proxy may have checked them. */
function fingerprintRequest(
  { head: { verb, url, version, contract, headers } }: AdmittedHttpExchange,
  isBound: boolean,
  body: Buffer
): string {
  const owner = isBound ? [headers.authorization, headers.cookie] : [contract?.fingerprint]
  const head = JSON.stringify([verb, url, version, ...owner])
  return createHash('sha256').update(head).update(body).digest('base64url')
}

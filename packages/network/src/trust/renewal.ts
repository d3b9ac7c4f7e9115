import { computeBackoffMs, InstarError, messageOf } from '@instar/formats'
import { computeNextTimestampRenewal, refreshTimestamp, type TimestampRenewal } from '@instar/signer/internal'
import type { Logger } from 'pino'
import type { AuditLog } from '../store/audit-log.js'
import type { OnlineSigner } from './online-signer.js'
import type { TrustService } from './trust-service.js'

export interface TrustRenewalInit {
  readonly trust: Pick<TrustService, 'state' | 'submit' | 'onChange'>
  readonly signer: OnlineSigner
  readonly audit: Pick<AuditLog, 'append'>
  /** Whether enough other peers disagree with this peer's clock. While that is the case, this peer signs nothing. */
  readonly isClockWrong?: () => boolean
  readonly wallMs: () => number
  readonly monoMs: () => number
  readonly random?: () => number
  /** Starts a timer and returns a function that cancels it. Tests replace it. */
  readonly after?: (delayMs: number, callback: () => void) => () => void
  /** The longest time between two checks of the clock. Default one minute. */
  readonly checkEveryMs?: number
  readonly log: Logger
  onChange?(): void
}

export interface TrustRenewalStatus {
  /** The wall-clock time of this peer's next planned renewal. The renewal is skipped if another peer signs first. */
  readonly nextMs: number | undefined
  readonly problem: string | undefined
}

/**
 * How long to delay renewal after a new document arrives. Authors publish documents in batches, and the rest of the batch may make renewal
 * unnecessary.
 */
const debounceMs = 300
/** Each signer waits this much longer than the previous signer, so that normally only the first signer renews a document. */
const signerStaggerMs = 2000
/**
 * The maximum random delay of a renewal, as a fraction of the document's lifetime. Renewal is due at half the lifetime. The delay keeps
 * peers that share a key from all signing together.
 */
const jitterShare = 0.1
/** The maximum interval between wall-clock checks. One long timer is not enough, because the clock can be changed and the machine can sleep. */
const checkEveryDefaultMs = 60_000
const catchUpMs = 60_000
/**
 * A wall-clock jump of this size means that the clock was changed or the machine slept. Signing then pauses for `clockSettleMs`, so that a
 * wrong clock can be corrected first.
 */
const clockJumpMs = 10 * 60_000
const clockSettleMs = 2 * 60_000
/** The shortest time between two signatures. */
const signingIntervalMinMs = 1000
const retries = { retryMinMs: 30_000, retryMaxMs: 3_600_000 }

/**
 * Signs new snapshot and timestamp documents before the old ones expire. Only peers that have the keys for these documents do this (§5).
 */
export class TrustRenewal {
  readonly #init: TrustRenewalInit
  readonly #after
  readonly #random
  readonly #checkEveryMs
  #cancel: (() => void) | undefined
  #unsubscribe: (() => void) | undefined
  #isCaughtUp = false
  #isStopped = false
  #signing: Promise<void> | undefined
  #delayShare = 0
  #waitUntilMonoMs = 0
  #failures = 0
  #offsetMs: number
  #nextMs: number | undefined
  #problem: string | undefined

  constructor(init: TrustRenewalInit) {
    this.#init = init
    this.#after = init.after ?? startTimer
    this.#random = init.random ?? Math.random
    this.#checkEveryMs = init.checkEveryMs ?? checkEveryDefaultMs
    this.#delayShare = this.#random() * jitterShare
    this.#offsetMs = init.wallMs() - init.monoMs()
  }

  /**
   * Starts the renewal. Nothing is signed until {@link markCaughtUp} is called or a minute has passed. This gives a peer that was offline time
   * to fetch the newest documents.
   */
  start(): void {
    if (!this.#isCaughtUp) this.#waitUntilMonoMs = this.#init.monoMs() + catchUpMs
    this.#unsubscribe = this.#init.trust.onChange(() => this.#scheduleCheck(this.#staggeredDelayMs()))
    this.#scheduleCheck(this.#staggeredDelayMs())
  }

  /** Allows signing to begin. Call it when this peer has fetched all newer documents from a neighbour, or if there is no neighbour. */
  markCaughtUp(): void {
    if (this.#isCaughtUp) return
    this.#isCaughtUp = true
    this.#waitUntilMonoMs = 0
    this.#scheduleCheck(this.#staggeredDelayMs())
  }

  status(): TrustRenewalStatus {
    return { nextMs: this.#nextMs, problem: this.#problem }
  }

  /** Stops the renewal, and waits for any signing in progress. */
  async stop(): Promise<void> {
    this.#isStopped = true
    this.#unsubscribe?.()
    this.#cancel?.()
    await this.#signing
  }

  #staggeredDelayMs(): number {
    return debounceMs + this.#init.signer.index * signerStaggerMs
  }

  #scheduleCheck(delayMs: number): void {
    this.#cancel?.()
    if (this.#isStopped) return
    this.#cancel = this.#after(Math.min(delayMs, this.#checkEveryMs), () => {
      this.#cancel = undefined
      this.#signing ??= this.#check().finally(() => (this.#signing = undefined))
    })
  }

  async #check(): Promise<void> {
    this.#detectClockJump()
    // Do not report a wrong clock as a renewal problem, because the peer's status already reports the clock difference.
    const isClockWrong = this.#init.isClockWrong?.() === true
    const due = isClockWrong ? undefined : computeNextTimestampRenewal(this.#init.trust.state(), this.#init.wallMs())
    const atMs = due === undefined ? undefined : this.#dueMs(due)
    this.#setStatus(atMs, due === undefined ? undefined : this.#problem)
    if (due === undefined || atMs === undefined) {
      this.#scheduleCheck(this.#checkEveryMs)
      return
    }
    const waitMs = Math.max(atMs - this.#init.wallMs(), this.#waitUntilMonoMs - this.#init.monoMs())
    if (waitMs > 0) {
      this.#scheduleCheck(Math.max(waitMs, debounceMs))
      return
    }
    try {
      await this.#sign(due)
      this.#failures = 0
      this.#delayShare = this.#random() * jitterShare
      this.#waitUntilMonoMs = this.#init.monoMs() + signingIntervalMinMs
      this.#setStatus(this.#nextMs, undefined)
      this.#scheduleCheck(debounceMs)
    } catch (thrown) {
      if (this.#isStopped) return
      const retryMs = computeBackoffMs(retries, ++this.#failures)
      this.#waitUntilMonoMs = this.#init.monoMs() + retryMs
      const problem = `The trust documents could not be renewed here: ${messageOf(thrown)}`
      if (problem !== this.#problem)
        this.#init.log.warn({ cause: messageOf(thrown) }, 'could not renew the trust documents')
      this.#setStatus(this.#nextMs, problem)
      this.#scheduleCheck(retryMs)
    }
  }

  #dueMs({ why, atMs }: TimestampRenewal): number {
    if (why === 'join') return atMs
    const { timestamp } = this.#init.trust.state()
    const leftMs = Math.max(0, (timestamp?.expiresMs ?? atMs) - atMs)
    return atMs + leftMs * 2 * this.#delayShare
  }

  async #sign({ why }: TimestampRenewal): Promise<void> {
    const { trust, signer, audit } = this.#init
    const state = trust.state()
    const { documents } = await refreshTimestamp(state, signer.selectKeys(state), this.#init.wallMs())
    // Write to the audit log before other peers can see the document.
    await audit.append(
      ...documents.map(document => ({ event: 'signed' as const, why, ...summariseDocument(document) }))
    )
    for (const document of documents) {
      const verdict = await trust.submit(document, 'renewal')
      if (verdict.verdict === 'accept') continue
      // Another peer has renewed the documents in the meantime, so nothing is left to do.
      if (verdict.verdict === 'ignore' && trust.state() !== state) return
      throw new InstarError('NotTrusted', `the new document was refused (${verdict.code}: ${verdict.detail})`)
    }
    this.#init.log.info({ why, documents: documents.length }, 'renewed the trust documents')
  }

  /** Postpones signing after the wall clock has jumped. A document signed with a clock that is years ahead would stay valid for years. */
  #detectClockJump(): void {
    const offsetMs = this.#init.wallMs() - this.#init.monoMs()
    const jumpMs = offsetMs - this.#offsetMs
    this.#offsetMs = offsetMs
    if (Math.abs(jumpMs) < clockJumpMs) return
    this.#init.log.warn({ jumpMs: Math.round(jumpMs) }, 'the wall clock jumped: nothing is signed for two minutes')
    this.#waitUntilMonoMs = Math.max(this.#waitUntilMonoMs, this.#init.monoMs() + clockSettleMs)
  }

  #setStatus(nextMs: number | undefined, problem: string | undefined): void {
    if (nextMs === this.#nextMs && problem === this.#problem) return
    this.#nextMs = nextMs
    this.#problem = problem
    this.#init.onChange?.()
  }
}

function startTimer(delayMs: number, callback: () => void): () => void {
  const timer = setTimeout(callback, delayMs)
  return () => clearTimeout(timer)
}

function summariseDocument(document: Uint8Array): { role: string; number: number; keys: string[] } {
  const { signed, signatures } = JSON.parse(new TextDecoder().decode(document)) as {
    signed: { _type: string; version: number }
    signatures: { keyid: string }[]
  }
  return { role: signed._type, number: signed.version, keys: signatures.map(({ keyid }) => keyid.slice(0, 16)) }
}

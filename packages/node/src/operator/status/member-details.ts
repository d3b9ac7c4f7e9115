import { isAdmitted, isLive, type PeerState } from '@instar/core'
import { computeBackoffMs, maybeParseJson, messageOf, type Announcement } from '@instar/formats'
import type { PeerSupportDetails, SyncCredentialManager, SyncService } from '@instar/network'
import type { Logger } from 'pino'
import * as z from 'zod'
import { type PeerDatabase } from '@instar/network/store'
import { monoMs, sampleClocks } from '../../clock.js'

export interface MemberDetailsFetcherInit {
  readonly engine: { readonly state: Readonly<PeerState> }
  readonly sync: Pick<SyncService, 'requestDetails'>
  readonly credentials: Pick<SyncCredentialManager, 'isPrivate' | 'mayReadDetails'>
  readonly store: Pick<PeerDatabase, 'readValue' | 'writeValue'>
  readonly onName: () => void
  readonly log: Logger
}

const storeKey = 'names-of-members'
/** The stored names of members. Each name is valid for one epoch of the member. That is because a name can change only at a restart. */
const storedSchema = z.array(z.tuple([z.string(), z.object({ name: z.string(), epoch: z.int() })]))
const retry = { retryMinMs: 500, retryMaxMs: 300_000 }
const concurrentRequestsMax = 8
/**
 * How long a member's response is cached if it contains no program output. Without the cache, each poll by the dashboard would send a new
 * request. The time is short, because the member may have output soon.
 */
const responseTtlMs = 2000

/**
 * Requests restricted details from other members: their failure output and, in a private network, their names. Only authors and designated
 * support members may read these details. Names are stored, so that an offline member is still shown by name.
 */
export class MemberDetailsFetcher {
  readonly #init: MemberDetailsFetcherInit
  #names = new Map<string, { readonly name: string; readonly epoch: number }>()
  readonly #responses = new WeakMap<Announcement, { readonly details: PeerSupportDetails; readonly atMs: number }>()
  /** The failed attempts to fetch a member's name, from which the backoff is computed. Each new announcement of the member resets the count. */
  readonly #attempts = new WeakMap<Announcement, { readonly count: number; readonly nextMs: number }>()
  #isSaved = true
  #isRunning = false
  #timer: NodeJS.Timeout | undefined
  #round: Promise<void> = Promise.resolve()

  constructor(init: MemberDetailsFetcherInit) {
    this.#init = init
  }

  async start(): Promise<void> {
    const stored = Buffer.from((await this.#init.store.readValue(storeKey)) ?? []).toString()
    this.#names = new Map(storedSchema.safeParse(maybeParseJson(stored)).data)
    this.#isRunning = true
    this.changed()
  }

  /**
   * Stops fetching names, and waits for the open requests. The caller must stop the peer's sync component at the same time, because that
   * aborts those requests.
   */
  async stop(): Promise<void> {
    this.#isRunning = false
    clearTimeout(this.#timer)
    await this.#round
  }

  /** Whether this peer may read the details of other members. It may if it is a support member, or belongs to an author. */
  mayRead(): boolean {
    return this.#init.credentials.mayReadDetails()
  }

  /** Returns the name of a member of a private network, as fetched from that member. */
  nameOf(peer: string): string | undefined {
    return this.mayRead() ? this.#names.get(peer)?.name : undefined
  }

  /**
   * Requests the restricted details, such as the failure output, from the peer that sent `announcement`. If that peer does not respond,
   * returns the cached details, or undefined if there are none.
   */
  async requestDetails(announcement: Announcement, { isUp = true } = {}): Promise<PeerSupportDetails | undefined> {
    const known = this.#responses.get(announcement)
    const isComplete = known?.details.shared?.output !== undefined
    if (!isUp || isComplete || monoMs() - (known?.atMs ?? -Infinity) < responseTtlMs) return known?.details
    const details = await this.#fetch(announcement)
    if (details === undefined) return known?.details
    this.#responses.set(announcement, { details, atMs: monoMs() })
    return details
  }

  /**
   * Schedules a refresh of the members' names. Call it when the list of known peers, or the list of members who may read names, may have
   * changed. The delay grows with the number of known peers.
   */
  changed(delayMs = 50): void {
    const { credentials, engine } = this.#init
    if (this.#timer !== undefined || !this.#isRunning || !credentials.isPrivate()) return
    if (this.mayRead() || this.#names.size > 0)
      this.#timer = setTimeout(
        () => void (this.#round = this.#refreshNames()),
        delayMs + engine.state.roster.size
      ).unref()
  }

  async #refreshNames(): Promise<void> {
    const { roster } = this.#init.engine.state
    for (const peer of this.#names.keys())
      if (!this.mayRead() || roster.get(peer) === undefined) this.#isSaved = !this.#names.delete(peer)
    const due = this.#listUnnamed().filter(each => (this.#attempts.get(each)?.nextMs ?? 0) <= monoMs())
    for (let i = 0; i < due.length && this.#isRunning; i += concurrentRequestsMax)
      await Promise.all(due.slice(i, i + concurrentRequestsMax).map(each => this.#requestName(each)))
    await this.#save()
    this.#timer = undefined
    if (this.#listUnnamed().length > 0) this.changed(retry.retryMinMs)
  }

  /** Returns the announcements of the live members whose current names are unknown. */
  #listUnnamed(): Announcement[] {
    const { state } = this.#init.engine
    const now = sampleClocks()
    return [...(this.mayRead() ? state.roster.values() : [])]
      .filter(({ announcement: { peer, epoch } }) => this.#names.get(peer)?.epoch !== epoch)
      .filter(entry => isLive(entry) && isAdmitted(state, entry, now))
      .map(entry => entry.announcement)
  }

  async #requestName(announcement: Announcement): Promise<void> {
    await this.#fetch(announcement)
    const count = (this.#attempts.get(announcement)?.count ?? 0) + 1
    this.#attempts.set(announcement, { count, nextMs: monoMs() + computeBackoffMs(retry, count) })
  }

  async #fetch({ peer, epoch }: Announcement): Promise<PeerSupportDetails | undefined> {
    const { sync, credentials, onName, log } = this.#init
    try {
      const details = await sync.requestDetails(peer)
      if (details.name !== undefined && credentials.isPrivate() && this.#names.get(peer)?.epoch !== epoch) {
        this.#names.set(peer, { name: details.name, epoch })
        this.#isSaved = false
        onName()
      }
      return details
    } catch (thrown) {
      log.debug({ peer, cause: messageOf(thrown) }, 'could not request the details of a member')
      return undefined
    }
  }

  async #save(): Promise<void> {
    if (this.#isSaved) return
    this.#isSaved = true
    await this.#init.store
      .writeValue(storeKey, Buffer.from(JSON.stringify([...this.#names])))
      .catch((thrown: unknown) => {
        // A failed write is harmless, because the peer requests the names again after a restart.
        this.#init.log.warn({ cause: messageOf(thrown) }, 'could not store the names of members')
      })
  }
}

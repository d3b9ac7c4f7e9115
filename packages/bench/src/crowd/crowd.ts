import { randomBytes } from 'node:crypto'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { invariant, type Announcement, type AnnouncementContent } from '@instar/formats'
import type { PrivateKey } from '@libp2p/interface'
import type { InstarInternalModules } from './build-modules.js'
import { toCachedSigningKey, type MemberCredentials } from './credentials.js'
import { CrowdVirtualClock } from './virtual-clock.js'

export interface EmulatedMember {
  readonly peer: string
  readonly identity: PrivateKey
  /** The member's position in the order of the current roll-out, as a fraction from 0 to 1. */
  place: number
  /** Changes the state that the member announces. Call it only from a task that runs on the crowd's virtual clock. */
  setState(content: AnnouncementContent): void
}

/** One announcement of an emulated member. */
export interface PublishedAnnouncement {
  readonly statement: Announcement
  readonly envelope: Uint8Array
  /** The announcement as it is gossiped, before compression. */
  readonly message: Uint8Array
}

const regionCount = 5

/**
 * Many members that this one process emulates. Each member uses the announcement publisher from the measured build of Instar. That
 * publisher runs on a virtual clock, and decides which states to announce.
 */
export class EmulatedMemberCrowd {
  readonly clock = new CrowdVirtualClock()
  readonly members: EmulatedMember[] = []
  readonly #modules: InstarInternalModules
  readonly #network: string
  readonly #published: PublishedAnnouncement[] = []
  #warning: string | undefined

  constructor(modules: InstarInternalModules, network: string) {
    this.#modules = modules
    this.#network = network
  }

  /** Adds a member, which announces `content` at the next tick of the virtual clock. */
  add({ identity, certificate }: MemberCredentials, content: AnnouncementContent): void {
    const index = this.members.length
    const own = { name: `home-${index}`, labels: { region: `r${index % regionCount}` } }
    const run = { id: randomBytes(8).toString('hex'), startedMs: Date.now(), chosen: 0, refusesCommands: false }
    const peer = identity.publicKey.toString()
    const member: EmulatedMember = {
      peer,
      identity,
      place: 0,
      setState: state => publisher.announce({ ...state, ...own })
    }
    const publisher = new this.#modules.AnnouncementPublisher({
      network: this.#network,
      peer,
      identity: toCachedSigningKey(identity),
      bootEpoch: 1,
      run: { standing: 'alone', describe: () => run },
      rates: this.#modules.defaultRates,
      livePeers: () => this.members.length,
      place: () => member.place,
      now: () => this.clock.nowMs,
      log: { warn: (detail: object) => (this.#warning = JSON.stringify(detail)) },
      ownCertificate: () => certificate,
      publish: (message: Uint8Array): void => this.#collect(publisher.envelope, message)
    })
    this.members.push(member)
    this.clock.after(0, () => {
      publisher.start()
      member.setState(content)
    })
  }

  /** Advances the virtual clock to the next scheduled tasks, runs them, and returns the announcements that they have published. */
  async advance(): Promise<PublishedAnnouncement[]> {
    this.clock.advance()
    await nextTurn()
    if (this.#warning !== undefined) throw new Error(`an emulated member could not announce: ${this.#warning}`)
    return this.#published.splice(0)
  }

  #collect(envelope: Uint8Array, message: Uint8Array): void {
    const statement = this.#modules.readStoredAnnouncement(envelope)
    invariant(statement !== undefined, 'the build reads its own announcement')
    this.#published.push({ statement, envelope, message })
  }
}

/** Returns the part of an announcement that describes the peer's state. */
export function toAnnouncementContent(statement: Announcement): AnnouncementContent {
  const ofSender = ['format', 'network', 'peer', 'epoch', 'seq', 'run', 'certificate']
  return Object.fromEntries(Object.entries(statement).filter(([key]) => !ofSender.includes(key))) as AnnouncementContent
}

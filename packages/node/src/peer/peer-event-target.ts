// The events that a peer emits to the application in which it is embedded. Like the events of the `notify` command, they are detected by
// comparing the peer's state with its previous state. This comparison runs only while a listener exists. Listeners are never called while
// the engine is in the middle of a state change.

import { isDeepStrictEqual } from 'node:util'
import type { PeerState } from '@instar/core'
import { classAtVersion, messageOf } from '@instar/formats'
import type { MemberListWatcher } from '@instar/gateway'
import type { Member } from '@instar/simulator-runtime'
import { TypedEventEmitter, type EventHandler } from '@libp2p/interface'
import type { Engine } from '../engine/engine.js'
import type { PeerEvents } from '../engine/peer-events.js'
import {
  collectReleaseNotifications,
  type OperatorNotification,
  type ReportedEvents
} from '../operator/notify/notifications.js'

/** The `detail` of an event about a version. */
export interface VersionChange {
  readonly version: number
  readonly title: string
  /** A human-readable description of the event, including the event's cause if there is one. */
  readonly text: string
}

/** A member of the network that runs a service. */
export interface NetworkMember extends Member {
  readonly className: string
  /** The member's name, as its operator has set it. Undefined if this peer is not allowed to know the name. */
  readonly name: string | undefined
  readonly groups: readonly string[]
}

/** The events of a peer. The `version:` events describe only what happens at this peer, and not at other members. */
export interface PeerEventMap {
  /** The peer has verified a new version, which may also be one for another class or channel. */
  'version:discover': CustomEvent<VersionChange>
  /** The version waits for the operator, or for its scheduled time. */
  'version:wait': CustomEvent<VersionChange>
  /** The service now runs this version, after an upgrade or after joining. */
  'version:switch': CustomEvent<VersionChange>
  /** The version has passed its trial. */
  'version:commit': CustomEvent<VersionChange>
  /** The version has failed, before or after the switch. */
  'version:fail': CustomEvent<VersionChange>
  /** The service has rolled back from this version to an earlier one. */
  'version:rollback': CustomEvent<VersionChange>
  /** The peer no longer serves this version. */
  'version:retire': CustomEvent<VersionChange>
  'member:join': CustomEvent<NetworkMember>
  /** A field of the member has changed, such as `isReachable`. */
  'member:update': CustomEvent<NetworkMember>
  /** The member was removed, or its certificate has expired. */
  'member:leave': CustomEvent<NetworkMember>
}

type EventType = keyof PeerEventMap
type PendingEvent = readonly [EventType, VersionChange | NetworkMember]

const versionTypes = ['discover', 'wait', 'switch', 'commit', 'fail', 'rollback', 'retire'].map(
  each => `version:${each}`
)
const memberTypes = ['join', 'update', 'leave'].map(each => `member:${each}`)

interface EventSources {
  readonly engine: Pick<Engine, 'state' | 'settled'>
  readonly members: Pick<MemberListWatcher, 'listMembers'>
  readonly events: PeerEvents
}

/** Dispatches a peer's events. An error of a listener becomes a process warning, whereas Node's `EventTarget` would end the process. */
export class PeerEventTarget extends TypedEventEmitter<PeerEventMap> {
  readonly #sources: EventSources
  readonly #guarded = new WeakMap<object, (event: Event) => void>()
  #isStarted = false
  /**
   * Snapshots of the versions and of the members, against which the next change is detected. A snapshot is undefined while nobody listens
   * to the corresponding events.
   */
  #versions: { readonly position: VersionPosition; readonly reported: ReportedEvents } | undefined
  #members: ReadonlyMap<string, NetworkMember> | undefined

  /** @hidden */
  constructor(sources: EventSources) {
    super()
    this.#sources = sources
    sources.events.on('stateChanged', () => this.#versions && this.#compareVersions())
    sources.events.on('membersChanged', () => this.#members && this.#compareMembers())
  }

  /** Returns the version whose code the service runs. Undefined until the peer has joined, or if it has no service. */
  runningVersion(): number | undefined {
    return toPosition(this.#sources.engine.state).running
  }

  /** Returns all members with a service, including this peer, whether they are up or not. */
  members(): readonly NetworkMember[] {
    return this.#sources.members
      .listMembers()
      .map(({ member, ...rest }) => ({ ...rest, ...member, labels: { ...member.labels }, groups: [...member.groups] }))
  }

  /** Adds a listener. It receives only the events that happen from now on. */
  override addEventListener<Type extends EventType>(
    type: Type,
    listener: EventHandler<PeerEventMap[Type]> | null,
    options?: Parameters<EventTarget['addEventListener']>[2]
  ): void {
    if (listener === null) return
    const guarded = this.#guarded.get(listener) ?? (event => void callGuarded(listener, event as PeerEventMap[Type]))
    this.#guarded.set(listener, guarded)
    super.addEventListener(type, guarded, options)
    this.#maybeBeginComparing()
  }

  /** Removes a listener. */
  override removeEventListener<Type extends EventType>(
    type: Type,
    listener?: EventHandler<PeerEventMap[Type]> | null,
    options?: Parameters<EventTarget['removeEventListener']>[2]
  ): void {
    super.removeEventListener(type, listener && (this.#guarded.get(listener) ?? listener), options)
  }

  /** Starts dispatching events. Call it after the core has restored its stored state, so that the restoration causes no events. @hidden */
  protected startEvents(): void {
    this.#isStarted = true
    this.#maybeBeginComparing()
  }

  #maybeBeginComparing(): void {
    if (!this.#isStarted) return
    if (this.#versions === undefined) this.#compareVersions()
    if (this.#members === undefined) this.#compareMembers()
  }

  #compareVersions(): void {
    const before = this.#versions
    this.#versions = undefined
    if (!this.#hasListener(versionTypes)) return
    const { state } = this.#sources.engine
    const reported = before?.reported ?? { committed: {}, versions: {}, problems: {} }
    const notifications = collectReleaseNotifications(state, reported)
    this.#versions = { position: toPosition(state), reported }
    if (before !== undefined) this.#dispatch(findVersionEvents(state, before.position, notifications))
  }

  #compareMembers(): void {
    const before = this.#members
    this.#members = undefined
    if (!this.#hasListener(memberTypes)) return
    this.#members = new Map(this.members().map(member => [member.id, member]))
    if (before !== undefined) this.#dispatch(findMemberEvents(before, this.#members))
  }

  #hasListener(types: readonly string[]): boolean {
    return types.some(type => this.listenerCount(type) > 0)
  }

  /** Dispatches events only after the journal is written, so that a crash cannot undo a commit that was already reported. */
  #dispatch(found: readonly PendingEvent[]): void {
    if (found.length === 0) return
    void this.#sources.engine.settled().then(() => {
      for (const [type, detail] of found) this.safeDispatchEvent(type, { detail })
    })
  }
}

async function callGuarded<E extends Event>(
  listener: ((event: E) => unknown) | { handleEvent(event: E): unknown },
  event: E
): Promise<void> {
  try {
    await (typeof listener === 'function' ? listener(event) : listener.handleEvent(event))
  } catch (thrown) {
    const detail = thrown instanceof Error ? thrown.stack : undefined
    process.emitWarning(`A listener for ${event.type} has failed: ${messageOf(thrown)}`, { detail })
  }
}

interface VersionPosition {
  readonly known: number
  readonly running: number | undefined
  readonly lowest: number | undefined
}

function toPosition({ log, lineage, running, lowest }: Readonly<PeerState>): VersionPosition {
  return {
    known: log.length,
    running: lineage && classAtVersion(log, lineage, running).codeVersion,
    lowest: lineage && lowest
  }
}

const eventTypeByNotification: Partial<Record<OperatorNotification['event'], EventType>> = {
  waits: 'version:wait',
  committed: 'version:commit',
  failed: 'version:fail'
}

function findVersionEvents(
  state: Readonly<PeerState>,
  before: VersionPosition,
  notifications: readonly OperatorNotification[]
): PendingEvent[] {
  const { known, running = 0, lowest = 0 } = toPosition(state)
  const ran = before.running ?? 0
  const found: PendingEvent[] = []
  const add = (type: EventType, version: number, clause: string): void => {
    const title = state.log[version - 1]?.descriptor.title ?? ''
    found.push([type, { version, title, text: `Version ${version} (${title}) ${clause}.` }])
  }
  for (let version = before.known + 1; version <= known; version++) add('version:discover', version, 'is published')
  if (running > ran) add('version:switch', running, 'runs')
  for (const { event, version = 0, title = '', text } of notifications) {
    const type = eventTypeByNotification[event]
    if (type !== undefined) found.push([type, { version, title, text }])
  }
  if (running < ran) add('version:rollback', ran, 'is rolled back')
  for (let version = before.lowest ?? lowest; version < lowest; version++) add('version:retire', version, 'is retired')
  return found
}

function findMemberEvents(
  before: ReadonlyMap<string, NetworkMember>,
  after: ReadonlyMap<string, NetworkMember>
): PendingEvent[] {
  const found: PendingEvent[] = []
  for (const [id, member] of after)
    if (!isDeepStrictEqual(member, before.get(id)))
      found.push([before.has(id) ? 'member:update' : 'member:join', member])
  for (const [id, member] of before) if (!after.has(id)) found.push(['member:leave', member])
  return found
}

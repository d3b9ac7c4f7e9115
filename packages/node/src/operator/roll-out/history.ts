// The history remembers the steps of each member through the newest releases, for timelines. Peers do not announce every short step at
// once, so each announcement repeats its peer's steps in the latest roll-out, with their times. Any other change gets the time at which
// this peer hears of it. No decision reads the history, so its file is written late and without a sync, and a damaged file is dropped.
//
// In a large network, the history records only some members. The timeline of any other member comes from its current announcement.
import { readFile, rename, writeFile } from 'node:fs/promises'
import {
  announcedProgress,
  entryOf,
  errorCodeOf,
  isAdmitted,
  reportsFailure,
  stateOf,
  hasJoined,
  type AnnouncementContent,
  type Descriptor,
  type Now,
  type PeerState,
  type RosterEntry,
  type VersionLog,
  type VersionState,
  channelOf
} from '@instar/core'
import type { Logger } from 'pino'
import { stepKindSchema, type RollOutHistory, type StepKind } from '../schema/roll-out.js'
import { detailOf, supersededWords, phaseForUsers } from '../status/status-words.js'
import { withUpdate, takesPart } from '../status/updates-shown.js'
import pLimit from 'p-limit'
import * as z from 'zod'

const releasesMax = 20
/** Above this number of steps in all, the oldest releases are dropped. The newest release always stays. */
const stepsMax = 40_000
/** How many members are recorded for a release. As many again are recorded if they report trouble with it. */
const peersOfReleaseMax = 1000
/** A peer that keeps changing its state loses its oldest steps, except the first. */
const stepsOfPeerMax = 12
const sharesMax = 300
/** How long changes are collected before the roster is read. Each known peer adds a millisecond. */
const readAfterMs = 20
/** How long changes are collected before the file is written. Each stored step adds a millisecond. */
const saveAfterMs = 2000

const stepSchema = z.tuple([z.int().min(0).max(1e14), stepKindSchema, z.int(), z.string()])
const fileSchema = z.array(
  z.object({
    version: z.int().min(1),
    chainId: z.string(),
    signedBy: z.array(z.string()),
    peers: z.array(z.tuple([z.string(), z.array(stepSchema)]))
  })
)

type Step = [atMs: number, kind: StepKind, running: number, detail: string]

type Release = Readonly<Omit<z.infer<typeof fileSchema>[number], 'peers'> & { peers: Map<string, Step[]> }>

/** Where a version stands at one peer. */
export interface VersionAtPeer {
  readonly state: VersionState
  readonly kind: StepKind
  /** Undefined if the peer no longer announces why the version has failed. */
  readonly detail: string | undefined
}

/** Reads from an announcement where a version stands at its peer. */
export function standingIn(log: VersionLog, announced: AnnouncementContent, version: number): VersionAtPeer {
  const { floor, running, versions } = announced
  const progress = announcedProgress(announced, version)
  const listed = versions.find(each => each.version === version)
  if (progress !== undefined && reportsFailure(progress))
    return { state: 'failed', kind: 'failed', detail: listed === progress ? detailOf(listed) : undefined }
  const phase =
    (listed && phaseForUsers(listed)) ?? (version <= Math.max(floor, running.version) ? 'committed' : 'known')
  const superseded = supersededWords(log, version, channelOf(announced))
  if (superseded !== undefined) {
    const detail = running.version === version ? `${superseded}, but still running` : superseded
    return { state: 'stopped', kind: 'stopped', detail }
  }
  const state = stateOf(phase)
  const kind = phase === 'known' || phase === 'fetching' ? 'downloading' : state
  return { state, kind, detail: detailOf({ phase, reason: listed?.reason }) ?? '' }
}

export interface HistoryInit {
  readonly path: string
  readonly state: () => Readonly<PeerState>
  /** Returns the keys that have signed the current list of versions, if this version is its newest. */
  readonly signersOf: (version: number) => string[]
  readonly now: () => Now
  readonly log: Pick<Logger, 'warn'>
}

/** Records the steps of this peer and of all members through the newest releases, and keeps them across restarts. */
export class HistoryRecorder {
  readonly #init: HistoryInit
  #releases: Release[] = []
  #log: VersionLog = []
  /** The announcements that are recorded for all releases of `#log`. */
  #recorded = new WeakSet<RosterEntry>()
  #isRunning = false
  #readTimer: NodeJS.Timeout | undefined
  #saveTimer: NodeJS.Timeout | undefined
  readonly #inTurn = pLimit(1)

  constructor(init: HistoryInit) {
    this.#init = init
  }

  /** Loads the file. Never fails. */
  async start(): Promise<void> {
    try {
      const stored = fileSchema.parse(JSON.parse(await readFile(this.#init.path, 'utf8')))
      this.#releases = stored.map(each => ({ ...each, peers: new Map(each.peers) }))
    } catch (thrown) {
      if (errorCodeOf(thrown) !== 'ENOENT') this.#init.log.warn('dropped the unreadable history of roll-outs')
    }
    this.#isRunning = true
  }

  /** Writes what is not saved yet. Never fails. */
  async stop(): Promise<void> {
    this.#readRoster()
    this.#isRunning = false
    if (this.#releases.length > 0) this.#save()
    await this.#inTurn(() => undefined)
  }

  /** Call this after each change of the peer's state. */
  changed(): void {
    const { log, roster } = this.#init.state()
    if (!this.#isRunning || !hasJoined(this.#init.state())) return
    if (log !== this.#log) this.#followLog(log)
    if (this.#releases.length > 0)
      this.#readTimer ??= setTimeout(() => this.#readRoster(), readAfterMs + roster.size).unref()
  }

  /** Records an announcement of this peer, and adds the steps of the release in which the peer has moved last. */
  withSteps(content: AnnouncementContent): AnnouncementContent {
    const { peer } = this.#init.state().config
    this.changed()
    this.#record(this.#releases, peer, this.#init.state().announcedWithOutput ?? content)
    const movedMs = ({ version }: Release): number => this.movedMs(peer, version) ?? 0
    const latest = this.#releases.toSorted((a, b) => movedMs(a) - movedMs(b)).at(-1)
    const steps = latest?.peers.get(peer) ?? []
    const words = steps.map(([atMs, kind], i) => `${kind[0]}${Math.max(0, atMs - (steps[i - 1]?.[0] ?? 0))}`)
    return words.length === 0 ? content : { ...content, steps: [latest?.version, ...words].join(' ') }
  }

  /** Returns the keys that signed a version. Empty if this peer has never seen the version as the newest. */
  signersOf(version: number): string[] {
    return this.#releaseOf(version)?.signedBy ?? this.#init.signersOf(version)
  }

  /** Returns when a peer has taken its last step in a roll-out. */
  movedMs(peer: string, version: number): number | undefined {
    return this.#releaseOf(version)?.peers.get(peer)?.at(-1)?.[0]
  }

  /** Returns why a version has failed at a peer. Peers stop announcing that when a repair supersedes the version. */
  failureAt(peer: string, version: number): string | undefined {
    const steps = this.#releaseOf(version)?.peers.get(peer)
    return steps?.findLast(([, kind, , detail]) => kind === 'failed' && detail !== '')?.[3]
  }

  /** Returns the shares of the versions during a roll-out, and the steps of some peers. Both are empty if nothing is recorded. */
  of(version: number, peers: readonly string[]): RollOutHistory {
    this.#readRoster()
    const all = this.#releaseOf(version)?.peers ?? new Map<string, Step[]>()
    const stepsOf = (peer: string) =>
      (all.get(peer) ?? this.#announcedSteps(peer, version)).map(([atMs, kind, , detail]) => ({
        at: new Date(atMs).toISOString(),
        kind,
        detail
      }))
    return {
      shares: sharesOf([...all.values()].slice(0, peersOfReleaseMax)),
      steps: Object.fromEntries(peers.map(peer => [peer, stepsOf(peer)]))
    }
  }

  #announcedSteps(peer: string, version: number): Step[] {
    const [state, now] = [this.#init.state(), this.#init.now()]
    const entry = state.roster.get(peer)
    if (entry === undefined || version > state.log.length || !isAdmitted(state, entry, now)) return []
    return withAnnouncedSteps([], entry.announcement, entryOf(state.log, version).descriptor, Math.round(now.wallMs))
  }

  #releaseOf(version: number): Release | undefined {
    return this.#releases.find(each => each.version === version)
  }

  #followLog(log: VersionLog): void {
    const { running } = this.#init.state()
    this.#log = log
    this.#recorded = new WeakSet()
    // After a fork, a number can belong to another release.
    const kept = this.#releases.filter(({ version, chainId }) => (log[version - 1]?.chainId ?? chainId) === chainId)
    const added = log
      .slice(Math.max(1, running - 1, kept.at(-1)?.version ?? 0))
      .map(({ version, chainId }) => ({ version, chainId, signedBy: this.#init.signersOf(version), peers: new Map() }))
    this.#releases = [...kept, ...added].slice(-releasesMax)
    this.#readRoster()
  }

  #readRoster(): void {
    clearTimeout(this.#readTimer)
    this.#readTimer = undefined
    if (this.#releases.length === 0) return
    const [state, now] = [this.#init.state(), this.#init.now()]
    for (const entry of state.roster.values()) {
      if (this.#recorded.has(entry)) continue
      const releases = this.#releases.filter(each => hasRoomFor(each, entry))
      if (releases.length === 0 || !isAdmitted(state, entry, now)) continue
      this.#recorded.add(entry)
      this.#record(releases, entry.announcement.peer, entry.announcement)
    }
  }

  #record(releases: readonly Release[], peer: string, announced: AnnouncementContent): void {
    const [log, running, nowMs] = [this.#log, announced.running.version, Math.round(this.#init.now().wallMs)]
    if (!this.#isRunning || running > log.length) return
    for (const { version, peers } of releases.filter(each => each.version <= log.length)) {
      if (!takesPart(log, announced, version)) continue
      const before = peers.get(peer) ?? []
      if (before.length === 0 && running > version) continue
      const steps = withAnnouncedSteps(before, announced, entryOf(log, version).descriptor, nowMs)
      const shown = withUpdate(log, announced, version)
      const { kind, detail: reason = '' } = standingIn(log, shown, version)
      // Almost every wait ends with this reason, which would hide the real one.
      const detail = shown.versions.some(each => each.version === version && each.code === 'evaluating') ? '' : reason
      const last = steps.at(-1)
      if (last?.[1] === kind)
        steps[steps.length - 1] = [last[0], kind, running > version ? last[2] : running, detail || last[3]]
      else steps.push([Math.max(nowMs, last?.[0] ?? 0), kind, running, detail])
      peers.set(peer, steps.toSpliced(1, steps.length - stepsOfPeerMax))
      if (steps.length !== before.length || kind !== before.at(-1)?.[1])
        this.#saveTimer ??= setTimeout(() => this.#save(), saveAfterMs + this.#stepCount()).unref()
    }
  }

  #stepCount(): number {
    let count = 0
    for (const { peers } of this.#releases) for (const steps of peers.values()) count += steps.length
    return count
  }

  #save(): void {
    clearTimeout(this.#saveTimer)
    this.#saveTimer = undefined
    while (this.#releases.length > 1 && this.#stepCount() > stepsMax) this.#releases.shift()
    const { path, log } = this.#init
    const text = JSON.stringify(this.#releases.map(each => ({ ...each, peers: [...each.peers] })))
    this.#inTurn(async () => {
      await writeFile(`${path}.new`, text, { mode: 0o600 })
      await rename(`${path}.new`, path)
    }).catch((err: unknown) => log.warn({ err }, 'could not write the history of roll-outs'))
  }
}

function hasRoomFor({ version, peers }: Release, { announcement, troubleMonoMs }: RosterEntry): boolean {
  return peers.size < (troubleMonoMs.has(version) ? 2 : 1) * peersOfReleaseMax || peers.has(announcement.peer)
}

/** Returns the steps that a peer announces for a release, with the details that are known. Returns `known` if that has more steps. */
function withAnnouncedSteps(
  known: readonly Step[],
  announced: AnnouncementContent,
  { version, createdAt }: Descriptor,
  nowMs: number
): Step[] {
  const [of, ...words] = announced.steps?.split(' ') ?? []
  if (Number(of) !== version || words.length < known.length) return [...known]
  const old = Math.min(known[0]?.[2] ?? announced.floor, version - 1)
  let [claimedMs, atMs] = [0, Math.min(Date.parse(createdAt), nowMs)]
  return words.map((word, i): Step => {
    const kind = stepKindSchema.options.find(each => each[0] === word[0]) ?? 'waiting'
    const same = known[i]?.[1] === kind ? known[i] : undefined
    claimedMs += Number(word.slice(1))
    // The peer's clock can be wrong. A step lies neither before the release nor in the future.
    atMs = Math.max(atMs, claimedMs <= nowMs ? claimedMs : (same?.[0] ?? nowMs))
    return [atMs, kind, same?.[2] ?? (kind === 'trial' || kind === 'committed' ? version : old), same?.[3] ?? '']
  })
}

/** Counts the peers at each version after each step. Of steps that lie close together, only the last gets a count. */
function sharesOf(peers: ReadonlyArray<readonly Step[]>): RollOutHistory['shares'] {
  // A peer that joins with the version, perhaps months later, is no part of the roll-out.
  const changes = peers
    .filter(steps => steps.length > 1 || steps[0]?.[1] !== 'committed')
    .flatMap(steps => steps.map(([atMs, , to], i) => ({ atMs, from: steps[i - 1]?.[2], to })))
    .sort((a, b) => a.atMs - b.atMs)
  const firstMs = changes[0]?.atMs ?? 0
  const slotMs = ((changes.at(-1)?.atMs ?? 0) - firstMs + 1) / sharesMax
  const slotOf = (atMs = Infinity): number => Math.ceil((atMs - firstMs) / slotMs)
  const counts: Record<string, number> = {}
  return changes.flatMap(({ atMs, from, to }, i) => {
    if (from !== undefined) counts[from] = (counts[from] ?? 0) - 1
    counts[to] = (counts[to] ?? 0) + 1
    return slotOf(changes[i + 1]?.atMs) === slotOf(atMs)
      ? []
      : { at: new Date(atMs).toISOString(), peers: { ...counts } }
  })
}

// The history records when each member reached each state in the newest roll-outs.
//
// A peer does not announce every short step immediately. Instead, each announcement lists the steps of the peer's latest roll-out, with
// their times. A change that is not in this list is recorded with the time at which this peer learns of it. No decision depends on the
// history, so its file is written with a delay and without fsync, and a damaged file is dropped.
//
// In a large network, the history records only some members. The timeline of any other member comes from that member's current
// announcement.
import { readFile, rename, writeFile } from 'node:fs/promises'
import { findAnnouncedProgress, hasJoined, isAdmitted, type Now, type PeerState, type RosterEntry } from '@instar/core'
import {
  type AnnouncementContent,
  channelOf,
  type Descriptor,
  errorCodeOf,
  reportsFailure,
  toVersionState,
  versionEntryOf,
  type VersionLog,
  type VersionState
} from '@instar/formats'
import type { Logger } from 'pino'
import { timelineStepKindSchema, type RollOutHistory, type TimelineStepKind } from '../schema/roll-out.js'
import { describeSupersededVersion, describeVersionStateDetail, toDisplayPhase } from '../status/format-status.js'
import { isRollOutParticipant, narrowAnnouncementToInstarUpdate } from '../status/update-progress.js'
import pLimit from 'p-limit'
import * as z from 'zod'

const releasesMax = 20
/** The maximum total number of recorded steps. Above it, the oldest releases are dropped, but never the newest one. */
const stepsMax = 40_000
/**
 * The maximum number of members that are recorded for a release. Beyond it, only members that report a problem with the release are added,
 * until the total is twice this number.
 */
const peersPerReleaseMax = 1000
/** The maximum number of steps per peer and release. Above it, the oldest steps are dropped, except the first. */
const stepsPerPeerMax = 12
const shareSamplesMax = 300
/** The debounce delay between a change and the next read of the roster. One millisecond is added for each known peer. */
const rosterDebounceMs = 20
/** The debounce delay between a change and the next write of the file. One millisecond is added for each stored timeline step. */
const saveDebounceMs = 2000

const stepSchema = z.tuple([z.int().min(0).max(1e14), timelineStepKindSchema, z.int(), z.string()])
const fileSchema = z.array(
  z.object({
    version: z.int().min(1),
    chainId: z.string(),
    signedBy: z.array(z.string()),
    peers: z.array(z.tuple([z.string(), z.array(stepSchema)]))
  })
)

type TimelineStep = [atMs: number, kind: TimelineStepKind, running: number, detail: string]

type ReleaseHistory = Readonly<
  Omit<z.infer<typeof fileSchema>[number], 'peers'> & { peers: Map<string, TimelineStep[]> }
>

/** The status of one version at one peer. */
export interface VersionStatusAtPeer {
  readonly state: VersionState
  readonly kind: TimelineStepKind
  /** A text that explains the state. It is undefined in one case: the version has failed, but the peer no longer announces why. */
  readonly detail: string | undefined
}

/** Returns the status of a version at a peer, from that peer's announcement. */
export function readVersionStatus(
  log: VersionLog,
  announced: AnnouncementContent,
  version: number
): VersionStatusAtPeer {
  const { floor, running, versions } = announced
  const progress = findAnnouncedProgress(announced, version)
  const listed = versions.find(each => each.version === version)
  if (progress !== undefined && reportsFailure(progress))
    return {
      state: 'failed',
      kind: 'failed',
      detail: listed === progress ? describeVersionStateDetail(listed) : undefined
    }
  const phase =
    (listed && toDisplayPhase(listed)) ?? (version <= Math.max(floor, running.version) ? 'committed' : 'known')
  const superseded = describeSupersededVersion(log, version, channelOf(announced))
  if (superseded !== undefined) {
    const detail = running.version === version ? `${superseded}, but still running` : superseded
    return { state: 'stopped', kind: 'stopped', detail }
  }
  const state = toVersionState(phase)
  const kind = phase === 'known' || phase === 'fetching' ? 'downloading' : state
  return { state, kind, detail: describeVersionStateDetail({ phase, reason: listed?.reason }) ?? '' }
}

export interface RollOutHistoryRecorderInit {
  readonly path: string
  readonly state: () => Readonly<PeerState>
  /** Returns the keys that have signed the current list of versions. Returns them only if `version` is the newest version. */
  readonly signersOf: (version: number) => string[]
  readonly now: () => Now
  readonly log: Pick<Logger, 'warn'>
}

/** Records when this peer and the other members reach each state in the roll-outs of the newest releases. The record survives restarts. */
export class RollOutHistoryRecorder {
  readonly #init: RollOutHistoryRecorderInit
  #releases: ReleaseHistory[] = []
  #log: VersionLog = []
  /** The roster entries that are already recorded in the history. The set is cleared when the version log (`#log`) changes. */
  #recorded = new WeakSet<RosterEntry>()
  #isRunning = false
  #readTimer: NodeJS.Timeout | undefined
  #saveTimer: NodeJS.Timeout | undefined
  readonly #writeQueue = pLimit(1)

  constructor(init: RollOutHistoryRecorderInit) {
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

  /** Stops recording, and saves the history. Never fails. */
  async stop(): Promise<void> {
    this.#readRoster()
    this.#isRunning = false
    if (this.#releases.length > 0) this.#save()
    await this.#writeQueue(() => undefined)
  }

  /** Call this after each change of the peer's state. */
  changed(): void {
    const { log, roster } = this.#init.state()
    if (!this.#isRunning || !hasJoined(this.#init.state())) return
    if (log !== this.#log) this.#followLog(log)
    if (this.#releases.length > 0)
      this.#readTimer ??= setTimeout(() => this.#readRoster(), rosterDebounceMs + roster.size).unref()
  }

  /**
   * Records this peer's own announcement in the history, and returns the announcement with a timeline added. The timeline lists the steps
   * that this peer has taken in the roll-out in which it last made progress.
   */
  withSteps(content: AnnouncementContent): AnnouncementContent {
    const { peer } = this.#init.state().config
    this.changed()
    this.#record(this.#releases, peer, this.#init.state().announcedWithOutput ?? content)
    const lastStepAtMs = ({ version }: ReleaseHistory): number => this.lastStepAtMs(peer, version) ?? 0
    const latest = this.#releases.toSorted((a, b) => lastStepAtMs(a) - lastStepAtMs(b)).at(-1)
    const steps = latest?.peers.get(peer) ?? []
    const words = steps.map(([atMs, kind], i) => `${kind[0]}${Math.max(0, atMs - (steps[i - 1]?.[0] ?? 0))}`)
    return words.length === 0 ? content : { ...content, steps: [latest?.version, ...words].join(' ') }
  }

  /**
   * Returns the keys that signed a version. This peer can learn the keys only while the version is the newest one. The list is empty if the
   * peer first saw the version after that time.
   */
  signersOf(version: number): string[] {
    return this.#releaseOf(version)?.signedBy ?? this.#init.signersOf(version)
  }

  /** Returns the time of a peer's last recorded step in the roll-out of a version. */
  lastStepAtMs(peer: string, version: number): number | undefined {
    return this.#releaseOf(version)?.peers.get(peer)?.at(-1)?.[0]
  }

  /**
   * Returns the recorded reason why a version has failed at a peer. The record is needed because peers stop announcing the reason once a
   * repair release supersedes the version.
   */
  failureAt(peer: string, version: number): string | undefined {
    const steps = this.#releaseOf(version)?.peers.get(peer)
    return steps?.findLast(([, kind, , detail]) => kind === 'failed' && detail !== '')?.[3]
  }

  /**
   * Returns how many peers ran each version over the course of a roll-out, and the timelines of the given peers. Both are empty if nothing
   * is recorded.
   */
  describeHistory(version: number, peers: readonly string[]): RollOutHistory {
    this.#readRoster()
    const all = this.#releaseOf(version)?.peers ?? new Map<string, TimelineStep[]>()
    const stepsOf = (peer: string) =>
      (all.get(peer) ?? this.#announcedSteps(peer, version)).map(([atMs, kind, , detail]) => ({
        at: new Date(atMs).toISOString(),
        kind,
        detail
      }))
    return {
      shares: computeVersionShares([...all.values()].slice(0, peersPerReleaseMax)),
      steps: Object.fromEntries(peers.map(peer => [peer, stepsOf(peer)]))
    }
  }

  #announcedSteps(peer: string, version: number): TimelineStep[] {
    const [state, now] = [this.#init.state(), this.#init.now()]
    const entry = state.roster.get(peer)
    if (entry === undefined || version > state.log.length || !isAdmitted(state, entry, now)) return []
    return mergeAnnouncedSteps(
      [],
      entry.announcement,
      versionEntryOf(state.log, version).descriptor,
      Math.round(now.wallMs)
    )
  }

  #releaseOf(version: number): ReleaseHistory | undefined {
    return this.#releases.find(each => each.version === version)
  }

  #followLog(log: VersionLog): void {
    const { running } = this.#init.state()
    this.#log = log
    this.#recorded = new WeakSet()
    // Compare the chain ids. After a fork, the same version number can belong to another release.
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
      const releases = this.#releases.filter(each => hasCapacityFor(each, entry))
      if (releases.length === 0 || !isAdmitted(state, entry, now)) continue
      this.#recorded.add(entry)
      this.#record(releases, entry.announcement.peer, entry.announcement)
    }
  }

  #record(releases: readonly ReleaseHistory[], peer: string, announced: AnnouncementContent): void {
    const [log, running, nowMs] = [this.#log, announced.running.version, Math.round(this.#init.now().wallMs)]
    if (!this.#isRunning || running > log.length) return
    for (const { version, peers } of releases.filter(each => each.version <= log.length)) {
      if (!isRollOutParticipant(log, announced, version)) continue
      const before = peers.get(peer) ?? []
      if (before.length === 0 && running > version) continue
      const steps = mergeAnnouncedSteps(before, announced, versionEntryOf(log, version).descriptor, nowMs)
      const shown = narrowAnnouncementToInstarUpdate(log, announced, version)
      const { kind, detail: reason = '' } = readVersionStatus(log, shown, version)
      // Do not record the reason "evaluating". A peer announces it at the end of almost every wait, so it would overwrite the real reason
      // for the wait.
      const detail = shown.versions.some(each => each.version === version && each.code === 'evaluating') ? '' : reason
      const last = steps.at(-1)
      if (last?.[1] === kind)
        steps[steps.length - 1] = [last[0], kind, running > version ? last[2] : running, detail || last[3]]
      else steps.push([Math.max(nowMs, last?.[0] ?? 0), kind, running, detail])
      peers.set(peer, steps.toSpliced(1, steps.length - stepsPerPeerMax))
      if (steps.length !== before.length || kind !== before.at(-1)?.[1])
        this.#saveTimer ??= setTimeout(() => this.#save(), saveDebounceMs + this.#stepCount()).unref()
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
    this.#writeQueue(async () => {
      await writeFile(`${path}.new`, text, { mode: 0o600 })
      await rename(`${path}.new`, path)
    }).catch((err: unknown) => log.warn({ err }, 'could not write the history of roll-outs'))
  }
}

function hasCapacityFor({ version, peers }: ReleaseHistory, { announcement, troubleMonoMs }: RosterEntry): boolean {
  return peers.size < (troubleMonoMs.has(version) ? 2 : 1) * peersPerReleaseMax || peers.has(announcement.peer)
}

/**
 * Merges the timeline steps that a peer announces for a release with the steps that were recorded earlier (`known`). The announcement
 * supplies the steps, and `known` supplies their details. If `known` has more steps than the announcement, it is returned unchanged.
 */
function mergeAnnouncedSteps(
  known: readonly TimelineStep[],
  announced: AnnouncementContent,
  { version, createdAt }: Descriptor,
  nowMs: number
): TimelineStep[] {
  const [of, ...words] = announced.steps?.split(' ') ?? []
  if (Number(of) !== version || words.length < known.length) return [...known]
  const old = Math.min(known[0]?.[2] ?? announced.floor, version - 1)
  let [claimedMs, atMs] = [0, Math.min(Date.parse(createdAt), nowMs)]
  return words.map((word, i): TimelineStep => {
    const kind = timelineStepKindSchema.options.find(each => each[0] === word[0]) ?? 'waiting'
    const same = known[i]?.[1] === kind ? known[i] : undefined
    claimedMs += Number(word.slice(1))
    // The announcing peer's clock can be wrong, so clamp each step's time to the range from the creation of the release until now.
    atMs = Math.max(atMs, claimedMs <= nowMs ? claimedMs : (same?.[0] ?? nowMs))
    return [atMs, kind, same?.[2] ?? (kind === 'trial' || kind === 'committed' ? version : old), same?.[3] ?? '']
  })
}

/**
 * Computes a time series of how many peers run each version. Changes that are close in time are merged into one sample, which has the time
 * of the last change.
 */
function computeVersionShares(peers: ReadonlyArray<readonly TimelineStep[]>): RollOutHistory['shares'] {
  // Skip peers that joined the network with this version, perhaps months later, because they took no part in the roll-out.
  const changes = peers
    .filter(steps => steps.length > 1 || steps[0]?.[1] !== 'committed')
    .flatMap(steps => steps.map(([atMs, , to], i) => ({ atMs, from: steps[i - 1]?.[2], to })))
    .sort((a, b) => a.atMs - b.atMs)
  const firstMs = changes[0]?.atMs ?? 0
  const slotMs = ((changes.at(-1)?.atMs ?? 0) - firstMs + 1) / shareSamplesMax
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

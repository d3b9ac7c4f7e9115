// Emulates the roll-out of a patch with the default schedule, on the virtual clock of the emulated members. Each member goes through the
// states that were recorded from a real peer of the measured build. This file adds only the timing of those states, the waits for earlier
// waves, and a failure. A wave begins when enough commits have been *announced*. So if a build delays its announcements, its roll-out takes
// longer.

import {
  chainIdPrefixLength,
  comparePhases,
  computeRollOutPosition,
  formatShortPeerIds,
  invariant,
  omitUndefined,
  sortIntoWaves,
  type AnnouncementContent,
  type Phase,
  type VersionRef
} from '@instar/formats'
import type { EmulatedMember, EmulatedMemberCrowd, PublishedAnnouncement } from './crowd.js'

export interface EmulatedRollOutInit {
  readonly crowd: EmulatedMemberCrowd
  /** The states of a real peer during a patch from version 1 to version 2, up to its commit. */
  readonly recording: readonly AnnouncementContent[]
  readonly from: VersionRef
  /** The new version, with its full chain id. */
  readonly to: VersionRef
  /** The id of the real peer. The real peer is assigned to a wave, but the emulated members do not wait for its upgrade. */
  readonly realPeer: string
  /** If true, all members become ready to upgrade, but no member upgrades. */
  readonly isHeld?: boolean
}

const trialMs = 60_000
/** The mean duration of these phases. The actual duration is random, from 0.5 to 1.5 times the mean. Other phases last one tick. */
const phaseMs: Partial<Record<Phase, number>> = { fetching: 2000, rehearsing: 1000, preparing: 500, draining: 50 }
/** The longest time until gossip informs a member of a release, or of the end of a wave. */
const gossipMs = 2000
const passedShare = 0.8
const waitsForMax = 3

/** Moves the emulated members through one roll-out. */
export class EmulatedRollOut {
  /** The index of the real peer's wave. */
  readonly realWave: number
  readonly #init: EmulatedRollOutInit
  readonly #waves: ReadonlyArray<readonly EmulatedMember[]>
  readonly #untilReady: readonly AnnouncementContent[]
  readonly #fromSwitch: readonly AnnouncementContent[]
  readonly #startMs: number
  readonly #startWallMs = Date.now()
  /** For each member, the start time of each upgrade step that it has announced. */
  readonly #stepsMs = new Map<EmulatedMember, number[]>()
  /** The members that are ready to upgrade, each with the index of its wave. */
  readonly #waiting = new Map<EmulatedMember, number>()
  readonly #committed = new Set<string>()
  #wave = -1
  #begunCount = 0
  #waitingState: AnnouncementContent

  constructor(init: EmulatedRollOutInit) {
    const { crowd, recording, to, realPeer } = init
    this.#init = init
    this.#startMs = crowd.clock.nowMs
    const states = recording.map(state => this.#retarget(state))
    const switchIndex = states.findIndex(state => comparePhases(phaseOf(state), 'preparing') >= 0)
    this.#untilReady = states.slice(0, switchIndex)
    this.#fromSwitch = states.slice(switchIndex)
    const [switching] = this.#fromSwitch
    invariant(
      switching !== undefined && phaseOf(switching) === 'preparing',
      'the recording has the start of the switch'
    )
    this.#waitingState = { ...switching, steps: switching.steps?.replace(/ u\d+$/, '') }

    for (const member of crowd.members) member.place = computeRollOutPosition(member.peer, to.chainId)
    const line = [...crowd.members, undefined].map(member => {
      const { peer, place } = member ?? { peer: realPeer, place: computeRollOutPosition(realPeer, to.chainId) }
      return { member, peer, place, labels: {}, groups: [], status: 'waiting' as const }
    })
    const waves = sortIntoWaves([{ type: 'waves' }], line)
    this.realWave = waves.findIndex(wave => wave.some(({ peer }) => peer === realPeer))
    this.#waves = waves.map(wave => wave.flatMap(({ member }) => member ?? []))
    this.#maybeBeginWaves()
    for (const [index, wave] of this.#waves.entries())
      for (const member of wave)
        this.#afterGossip(() =>
          this.#playStates(member, this.#untilReady, () => {
            this.#waiting.set(member, index)
            this.#upgradeOrWait(member)
          })
        )
  }

  /** The index of the newest wave that has begun. */
  get wave(): number {
    return this.#wave
  }

  get committedShare(): number {
    return this.#committed.size / this.#init.crowd.members.length
  }

  /** The virtual time since the release. */
  get elapsedMs(): number {
    return this.#init.crowd.clock.nowMs - this.#startMs
  }

  /** Advances the virtual clock to the next events, and returns their announcements. */
  async advance(): Promise<PublishedAnnouncement[]> {
    const { crowd, to } = this.#init
    const published = await crowd.advance()
    for (const { statement } of published) if (statement.floor === to.version) this.#committed.add(statement.peer)
    this.#maybeBeginWaves()
    return published
  }

  /** Makes the first emulated member of the first wave roll back, after `delayMs` of virtual time. */
  failFirstMember(delayMs: number): void {
    const [member] = this.#waves.flat() as [EmulatedMember]
    const versions = [{ ...this.#shortRef(), phase: 'rolledBack' as const, reason: 'it crashed' }]
    this.#init.crowd.clock.after(delayMs, () => this.#enterState(member, { ...this.#waitingState, versions }))
  }

  #maybeBeginWaves(): void {
    while (this.#wave < this.#waves.length - 1 && this.#committed.size >= passedShare * this.#begunCount) {
      this.#begunCount += this.#waves[++this.#wave]?.length ?? 0
      const begun = this.#waves.slice(0, this.#wave + 1).flat()
      const awaited = begun.map(({ peer }) => peer).filter(peer => !this.#committed.has(peer))
      const reason = `wave ${this.#wave + 1} waits for ${formatShortPeerIds(awaited)}`
      const wait = { kind: 'peers' as const, for: awaited.slice(0, waitsForMax) }
      this.#waitingState = {
        ...this.#waitingState,
        versions: [{ ...this.#shortRef(), phase: 'waiting', reason, wait }]
      }
      for (const member of this.#waiting.keys()) this.#afterGossip(() => this.#upgradeOrWait(member))
    }
  }

  #upgradeOrWait(member: EmulatedMember): void {
    const wave = this.#waiting.get(member)
    if (wave === undefined) return
    if (wave > this.#wave || this.#init.isHeld === true) return this.#enterState(member, this.#waitingState)
    this.#waiting.delete(member)
    this.#playStates(member, this.#fromSwitch)
  }

  #playStates(member: EmulatedMember, [state, ...rest]: readonly AnnouncementContent[], onEnd?: () => void): void {
    if (state === undefined) return onEnd?.()
    this.#enterState(member, state)
    const phase = phaseOf(state)
    const lastsMs = phase === 'trial' ? trialMs : (phaseMs[phase] ?? 0) * (0.5 + Math.random())
    const isEndOfPhase = rest[0] === undefined || phaseOf(rest[0]) !== phase
    this.#init.crowd.clock.after(isEndOfPhase ? lastsMs : 0, () => this.#playStates(member, rest, onEnd))
  }

  /**
   * Sets a member's state, and gives each upgrade step in that state a slightly random timestamp. If all members had identical timestamps,
   * their announcements would compress better than real ones.
   */
  #enterState(member: EmulatedMember, state: AnnouncementContent): void {
    const times = this.#stepsMs.get(member) ?? []
    this.#stepsMs.set(member, times)
    const stepTexts = (state.steps?.split(' ').slice(1) ?? []).map((word, i) => {
      const atMs = (times[i] ??= this.#startWallMs + this.elapsedMs + Math.floor(20 * Math.random()))
      return `${word[0]}${Math.max(0, atMs - (times[i - 1] ?? 0))}`
    })
    member.setState({
      ...state,
      ...omitUndefined({ steps: state.steps && [this.#init.to.version, ...stepTexts].join(' ') })
    })
  }

  #afterGossip(task: () => void): void {
    this.#init.crowd.clock.after(gossipMs * Math.random(), task)
  }

  #shortRef(): VersionRef {
    const { version, chainId } = this.#init.to
    return { version, chainId: chainId.slice(0, chainIdPrefixLength) }
  }

  /**
   * Adapts a recorded state to this roll-out. The recording is of an upgrade from version 1 to 2, so these two versions are replaced by the
   * roll-out's old and new version.
   */
  #retarget(state: AnnouncementContent): AnnouncementContent {
    const toRef = (recorded: number): VersionRef => (recorded === 1 ? this.#init.from : this.#shortRef())
    const toVersion = (recorded: number): number => toRef(recorded).version
    const { running, floor, newest, served, versions, untested } = state
    return {
      ...state,
      running: toRef(running.version),
      floor: toVersion(floor),
      newest: toVersion(newest),
      versions: versions.map(each => ({ ...each, ...toRef(each.version) })),
      ...(served && { served: [1, toVersion(served[1])] }),
      ...omitUndefined({ untested: untested && toVersion(untested) })
    }
  }
}

function phaseOf({ versions, floor, newest }: AnnouncementContent): Phase {
  return versions[0]?.phase ?? (floor === newest ? 'committed' : 'known')
}

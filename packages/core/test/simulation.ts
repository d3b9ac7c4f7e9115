import {
  type Announcement,
  createFailureReason,
  defaultPolicy,
  defaultTiming,
  type Descriptor,
  descriptorHash,
  fullTextOf,
  type HostPlan,
  listPlanModules,
  type LocalPolicy,
  type OldStateBackup,
  omitUndefined,
  type PeerConfig,
  type ScheduleDecision,
  selectDecisionRelevantFields,
  sha256Hex,
  type StateMeta,
  type SwitchStage,
  type Timing
} from '@instar/formats'
import {
  type AvailabilityGroup,
  buildCompactedJournal,
  buildRoutingTable,
  type CoreEvent,
  createPeerState,
  type Effect,
  type EffectOutcome,
  explainPhase,
  findWait,
  type JournalEntry,
  type MachineMeasurement,
  type Now,
  type PeerState,
  rehearsalSummaryWithoutMeasurements,
  type StateRehearsalSummary,
  step,
  type Wait
} from '../src/index.js'
import { network } from '../../formats/test/descriptors.js'
import { certifiedAdmission } from './claims.js'

/** The data of a peer that survive a crash of its process. */
interface Disk {
  journal: JournalEntry[]
  meta: StateMeta | undefined
  bundles: Set<string>
  trusted: Descriptor[]
  /** Descriptors that the root key holders rejected when they resolved a fork. */
  others: Descriptor[]
  /** The halts, resumes, forks and fork resolutions that the peer has received, by version. They are replayed at every start. */
  words: Map<number, TrustEvent[]>
  /** For each future simulation object, the bundle with the code that created the simulation object's state. */
  futures: Map<number, string>
  /** The last completed version of an interrupted multi-version upgrade. `meta` still holds the original version. */
  walkedTo: number | undefined
  /** The contract revisions of the future simulation objects (twins) that have finished building their own state. */
  twins: Set<number>
  /** The states that the peer keeps after an upgrade, so that an operator can restore them. */
  old: OldStateBackup[]
  /** For each version, the migration steps that are recorded in its newest old state. */
  records: Map<number, StateMeta['steps']>
  /** The signed group definitions that the peer has received. */
  groups?: readonly AvailabilityGroup[]
  epoch: number
  /** The release of Instar that the launcher starts. `launch` is the launcher's report to the peer. */
  instar?: string
  launch?: PeerState['update']['launch']
}

type TrustEvent = Extract<CoreEvent, { fact: 'halt' | 'resume' | 'forked' | 'decided' }>

const stalledFetch = {
  of: 'fetchBundle',
  ok: false,
  cause: createFailureReason('notFetched', 'no peer has it'),
  transient: true,
  isStalled: true
} as const

const rehearsalMeasurements = {
  pauseMs: 40,
  transformMs: 30,
  entries: 1000,
  files: 0,
  bytesBefore: 100_000,
  bytesAfter: 120_000,
  diskBytes: 240_000
}

interface ScheduledEvent {
  atMs: number
  peer: number
  /** The peer's boot count when this event was scheduled. A restart cancels the event, unless this field is undefined. */
  boot: number | undefined
  run: () => void
}

export interface SimulationOptions {
  /** Called when a switch succeeds. Returns a value if the newly started program may still be migrating its data. */
  readonly onServe?: (plan: HostPlan) => Partial<Extract<EffectOutcome, { of: 'switchHost'; ok: true }>> | undefined
  /** Returns whether the migration steps of a switch can write data outside the snapshot. */
  readonly writesOutside?: () => boolean
  readonly peers: number
  readonly seed: number
  readonly timing?: Partial<Timing>
  readonly policy?: Partial<LocalPolicy>
  /** Overrides settings of a peer at each of its starts. */
  readonly config?: (peer: SimulatedPeer) => Partial<PeerConfig>
  /** Faults to inject. If a function returns a cause, the step fails for this reason. */
  readonly faults?: {
    readonly machine?: (peer: SimulatedPeer) => Partial<MachineMeasurement>
    /** Returns whether the database of the peer's program is down now. */
    readonly database?: (peer: SimulatedPeer) => boolean
    /** Returns how this check of the peer's program fails now, or undefined if the check passes. */
    readonly member?: (peer: SimulatedPeer, check: 'caughtUp' | 'settled') => 'unready' | 'behind' | undefined
    /**
     * Returns one delay for each copy of an announcement that is delivered. An empty list drops the announcement. Default: one copy, within
     * 50 ms.
     */
    readonly delaysMs?: (from: SimulatedPeer, to: SimulatedPeer) => readonly number[]
    /** If this returns true, no other peer sends the bundle. */
    readonly lostBundle?: (peer: SimulatedPeer, bundle: string) => boolean
    /** If this returns true, the peer never finishes building the state of a twin. */
    readonly endlessBuild?: (peer: SimulatedPeer) => boolean
    /** If this returns true, the new release in an update of Instar fails to start, and the launcher abandons it. */
    readonly candidate?: (peer: SimulatedPeer) => boolean
    readonly rehearse?: (version: number, peer: SimulatedPeer) => string | undefined
    /** Makes the rehearsal of a multi-version upgrade fail. `step` is the version that caused the failure, if the peer can know it. */
    readonly walk?: (plan: HostPlan) => { readonly cause: string; readonly step: number | undefined } | undefined
    readonly rehearseState?: (
      plan: HostPlan,
      back?: HostPlan,
      isRepair?: true
    ) => { cause: string; transient: boolean } | undefined
    /** Makes a rehearsal end without a failure, but also without a successful test of the program. Returns the fields that explain why. */
    readonly untested?: (
      peer: SimulatedPeer
    ) => Pick<StateRehearsalSummary, 'unrehearsed' | 'doubt' | 'replay' | 'count'> | undefined
    /** Gives every class a `readEntry` function. */
    readonly hasReadEntry?: true
    /** Returns the failures that the test of a lossless rollback (old, new, then old version) finds. Default: none. */
    readonly roundTrip?: () => readonly string[]
    readonly switch?: (
      plan: HostPlan,
      attempt: number,
      peer: SimulatedPeer
    ) =>
      | {
          cause: string
          stage: SwitchStage
          restored?: boolean
          moved?: boolean
          transient?: boolean
          wasKilled?: boolean
          programFailed?: boolean
        }
      | undefined
  }
  /** Returns the result of a health probe. By default, every probe succeeds. */
  readonly probe?: (
    peer: SimulatedPeer,
    probe: Extract<Effect, { effect: 'probe' }>
  ) => Extract<EffectOutcome, { of: 'probe' }> | undefined
  /** How long a health probe takes. */
  readonly probeMs?: number
  /**
   * If set, a peer can fetch a bundle only from a running peer that has the bundle. The first peer gets every published bundle. Peers
   * delete bundles that they have not needed for `retentionMs`.
   */
  readonly scarceBundles?: { readonly retentionMs: number }
  /** If true, the `manual` schedule waits for an approval. Otherwise, every schedule lets the peer upgrade immediately. */
  readonly asksOperators?: boolean
  /** A custom schedule evaluator, which overrides `asksOperators`. Returning an error makes the evaluation fail. */
  readonly evaluate?: (effect: Extract<Effect, { effect: 'evaluateSchedule' }>) => ScheduleDecision | Error
  /**
   * If set, each peer announces at most once per interval, and skips an announcement in which only a reason has changed. Real peers do both
   * in a large network.
   */
  readonly announceEveryMs?: number
  readonly compact?: boolean
  /** Called with a line of text for every effect and every input event, in order. */
  readonly trace?: (line: string) => void
}

const genesisWallMs = Date.parse('2026-01-01T00:00:00.000Z')

/**
 * Simulates a network around the real core, so that tests need no real peers. It simulates time, disks, host processes and messages. The
 * same seed always gives the same run.
 */
export class Simulation {
  readonly options: SimulationOptions
  readonly peers: SimulatedPeer[] = []
  nowMs = 0
  /** How far the wall clock was set forward. A negative number means that it was set back. */
  wallJumpMs = 0
  #queue: ScheduledEvent[] = []
  readonly #sent = new Map<SimulatedPeer, string>()
  #random: () => number

  constructor(options: SimulationOptions) {
    this.options = options
    this.#random = mulberry32(options.seed)
    for (let i = 0; i < options.peers; i++) this.peers.push(new SimulatedPeer(this, i))
  }

  random(below: number): number {
    return Math.floor(this.#random() * below)
  }

  later(peer: SimulatedPeer, delayMs: number, run: () => void): void {
    this.#enqueue({ atMs: this.nowMs + delayMs, peer: peer.index, boot: peer.disk.epoch, run })
  }

  /** Schedules an event that happens even if the peer process is down. */
  always(peer: SimulatedPeer, delayMs: number, run: () => void): void {
    this.#enqueue({ atMs: this.nowMs + delayMs, peer: peer.index, boot: undefined, run })
  }

  /**
   * Inserts an event into the queue, which is sorted with the earliest event last. Events with the same time run in the order in which they
   * were added.
   */
  #enqueue(event: ScheduledEvent): void {
    this.#queue.splice(this.#queue.findLastIndex(each => each.atMs > event.atMs) + 1, 0, event)
  }

  /** Removes the event that would run this function. */
  cancel(run: () => void): void {
    const index = this.#queue.findIndex(each => each.run === run)
    if (index >= 0) this.#queue.splice(index, 1)
  }

  rebootLater(peer: SimulatedPeer, delayMs: number): void {
    this.always(peer, delayMs, () => peer.boot())
  }

  /** Runs events until `until` returns true. @throws Error if no event is left, or if this takes longer than `limitMs` */
  run(until: () => boolean, limitMs = 600_000): void {
    const endMs = this.nowMs + limitMs
    while (!until()) {
      const next = this.#queue.pop()
      if (next === undefined || next.atMs > endMs)
        throw new Error(`stuck at ${this.nowMs} ms: ${this.peers.map(peer => peer.describe()).join(' | ')}`)
      this.nowMs = Math.max(this.nowMs, next.atMs)
      const peer = this.peers[next.peer]
      if (peer === undefined) continue
      if (next.boot === undefined || (peer.isUp && peer.disk.epoch === next.boot)) next.run()
    }
  }

  /** Publishes a version. Each peer receives its descriptor at a different time. */
  publish(descriptor: Descriptor): void {
    if (this.options.scarceBundles !== undefined)
      for (const { bundle } of descriptor.classes) this.peers[0]?.disk.bundles.add(bundle)
    for (const peer of this.peers) peer.learn(descriptor, 1 + this.random(200))
  }

  deliver(from: SimulatedPeer, announcement: Announcement): void {
    const { announceEveryMs } = this.options
    if (announceEveryMs !== undefined)
      return this.later(from, announceEveryMs - (this.nowMs % announceEveryMs), () => {
        const { epoch, running, floor, served, versions } = announcement
        const significantContent = JSON.stringify([
          epoch,
          running,
          floor,
          served,
          versions.map(selectDecisionRelevantFields)
        ])
        if (from.announced !== announcement || this.#sent.get(from) === significantContent) return
        this.#sent.set(from, significantContent)
        for (const peer of this.peers)
          peer.input({ fact: 'announcement', announcement, ageMs: 0, admission: certificateOf(announcement) })
      })
    for (const peer of this.peers) {
      if (peer === from || !peer.isUp) continue
      for (const delayMs of this.options.faults?.delaysMs?.(from, peer) ?? [1 + this.random(50)])
        this.later(peer, delayMs, () =>
          peer.input({ fact: 'announcement', announcement, ageMs: 0, admission: certificateOf(announcement) })
        )
    }
  }

  wallMs(): number {
    return genesisWallMs + this.nowMs + this.wallJumpMs
  }
}

export class SimulatedPeer {
  readonly simulation: Simulation
  readonly index: number
  readonly id: string
  disk: Disk = {
    journal: [],
    meta: undefined,
    bundles: new Set(),
    trusted: [],
    others: [],
    words: new Map(),
    futures: new Map(),
    walkedTo: undefined,
    records: new Map(),
    twins: new Set(),
    old: [],
    epoch: 0
  }
  state: PeerState
  isUp = false
  /** How far this peer's wall clock is ahead. */
  clockErrorMs = 0
  /** Called before and after each effect. If it returns true, the peer process is killed. */
  killAt: ((when: 'before' | 'after', effect: Effect) => boolean) | undefined
  /** The bundles that this peer has deleted because it did not need them. */
  readonly removed = new Set<string>()
  readonly #unneeded = new Map<string, number>()
  announced: Announcement | undefined
  #seq = 0
  readonly #wake = (): void => this.input({ fact: 'tick' })
  #switches = 0
  #switching: { id: number; cancelled: boolean } | undefined

  constructor(simulation: Simulation, index: number) {
    this.simulation = simulation
    this.index = index
    this.id = `12D3Koo${sha256Hex(`peer ${index}`).replace(/[0l]/g, 'x').slice(0, 40)}`
    this.state = createPeerState(this.config())
  }

  config(): PeerConfig {
    return {
      peer: this.id,
      className: 'Counter1',
      groups: [],
      labels: {},
      instar: this.disk.instar ?? '0.0.0',
      alone: this.index === 0,
      namedPeers: new Set(this.index === 0 ? [] : [this.simulation.peers[0]?.id ?? '']),
      timing: {
        ...defaultTiming,
        retryMinMs: 50,
        retryMaxMs: 2000,
        ...this.simulation.options.timing
      },
      policy: { ...defaultPolicy, ...this.simulation.options.policy },
      archive: false,
      ...this.simulation.options.config?.(this)
    }
  }

  boot(): void {
    this.isUp = true
    this.disk.epoch++
    this.state = createPeerState(this.config())
    for (const word of [...this.disk.words.values()].flat()) this.input(word)
    if (this.disk.groups !== undefined) this.input({ fact: 'groups', groups: this.disk.groups })
    for (const descriptor of this.disk.trusted) this.input({ fact: 'versionTrusted', descriptor })
    this.input({ fact: 'freshUntil', untilMs: Number.MAX_SAFE_INTEGER })
    this.input({
      fact: 'start',
      epoch: this.disk.epoch,
      entries: structuredClone(this.disk.journal),
      found: this.disk.meta && {
        version: this.disk.meta.current,
        chainId: this.disk.meta.chainId,
        ...omitUndefined({ walkedTo: this.disk.walkedTo, steps: this.disk.meta.steps })
      },
      bundles: [...this.disk.bundles],
      others: this.disk.others,
      ...omitUndefined({ launch: this.disk.launch })
    })
    if (this.simulation.options.compact === true)
      this.disk.journal = structuredClone([
        ...buildCompactedJournal(this.state, { wallMs: this.simulation.wallMs(), monoMs: this.simulation.nowMs })
      ])
    // After a start, the peer connects to its neighbours, and receives their newest announcements.
    this.simulation.later(this, 5, () => {
      const others = this.simulation.peers.filter(each => each !== this)
      for (const { announced, isUp } of others) {
        const silentMs = isUp ? undefined : 0
        if (announced !== undefined)
          this.input({
            fact: 'announcement',
            announcement: announced,
            ageMs: 0,
            silentMs,
            admission: certificateOf(announced)
          })
      }
      for (const { id } of others.length === 0 ? [this] : others) this.input({ fact: 'synced', peer: id })
    })
  }

  /** Simulates one step of an update of Instar, in place of the real updater and launcher. */
  #updateInstar({ id, task }: Extract<Effect, { effect: 'updateInstar' }>): void {
    const { disk } = this
    if (task.step === 'restart' && this.simulation.options.faults?.candidate?.(this) === true)
      disk.launch = { bundles: [], failure: { code: 'notStarted', words: 'it hung' } }
    else if (task.step === 'restart') {
      disk.launch = { bundles: [task.bundle], trial: { version: task.version, previous: this.state.config.instar } }
      disk.instar = task.release
    }
    if (task.step === 'leave') disk.instar = disk.launch!.trial!.previous
    if (task.step === 'leave' || task.step === 'commit') delete disk.launch
    if (task.step !== 'leave' && task.step !== 'restart') return this.done(id, { of: 'updateInstar', ok: true })
    this.kill()
    this.simulation.rebootLater(this, 1000)
  }

  kill(): void {
    this.isUp = false
    this.#switching = undefined
    const { epoch } = this.disk
    const silentMs = this.state.config.timing.lostAfterMs
    // Simulate a roll call: after `lostAfterMs`, the other peers consider this peer silent, unless it has restarted.
    this.simulation.always(this, silentMs, () => {
      if (this.disk.epoch !== epoch) return
      for (const other of this.simulation.peers) other.input({ fact: 'silence', peers: [this.id], silentMs })
    })
  }

  /**
   * Delivers a descriptor to the peer after this delay. If the peer is down, it receives the descriptor at its next start. Descriptors are
   * delivered in version order.
   */
  learn(descriptor: Descriptor, delayMs: number): void {
    this.simulation.always(this, delayMs, () => {
      if (descriptor.version > this.disk.trusted.length + 1) return this.learn(descriptor, 50)
      if (descriptor.version <= this.disk.trusted.length || this.#isDecidedAgainst(descriptor)) return
      this.disk.trusted.push(descriptor)
      this.input({ fact: 'versionTrusted', descriptor })
    })
  }

  /** Delivers a halt, resume, fork or fork resolution to the peer, and stores it for replay at every start. */
  trust(word: TrustEvent): void {
    const { words } = this.disk
    const kinds = word.fact === 'forked' || word.fact === 'decided' ? ['forked', 'decided'] : ['halt', 'resume']
    words.set(word.version, [...(words.get(word.version) ?? []).filter(each => !kinds.includes(each.fact)), word])
    this.input(word)
  }

  #isDecidedAgainst(descriptor: Descriptor): boolean {
    const words = this.disk.words.get(descriptor.version) ?? []
    return words.some(word => word.fact === 'decided' && word.keep !== descriptorHash(descriptor))
  }

  /** Delivers a fork resolution to the peer: the versions in `kept` replace all versions from `version` on. */
  decide(version: number, kept: readonly Descriptor[]): void {
    const { disk } = this
    const [first] = kept
    const replaced = disk.trusted.slice(version - 1)
    disk.trusted = [...disk.trusted.slice(0, version - 1), ...kept]
    disk.others = [...disk.others, ...replaced].filter(each => !disk.trusted.includes(each))
    this.trust({ fact: 'decided', version, keep: first === undefined ? 'none' : descriptorHash(first) })
    for (const descriptor of kept) this.input({ fact: 'versionTrusted', descriptor })
  }

  get now(): Now {
    return { wallMs: this.simulation.wallMs() + this.clockErrorMs, monoMs: this.simulation.nowMs }
  }

  input(fact: CoreEvent): void {
    if (!this.isUp) return
    const { now } = this
    this.simulation.options.trace?.(`${this.index} < ${describeFact(fact)}`)
    const { state, effects, isSettled } = step(this.state, { ...fact, now })
    if (!isSettled) throw new Error(`the rules do not come to rest: ${this.describe()}`)
    this.state = state
    for (const effect of effects) {
      if (this.killAt?.('before', effect) === true) return this.kill()
      this.act(effect)
      if (this.killAt?.('after', effect) === true) return this.kill()
    }
  }

  act(effect: Effect): void {
    const { simulation } = this
    if (effect.effect !== 'wake') simulation.options.trace?.(`${this.index} > ${describeEffect(effect)}`)
    switch (effect.effect) {
      case 'persist':
        this.disk.journal.push(...structuredClone(effect.entries))
        return
      case 'fetchBundle':
        if (simulation.options.faults?.lostBundle?.(this, effect.bundle) === true)
          return simulation.later(this, 20_000, () => this.done(effect.id, stalledFetch))
        return simulation.later(this, 5 + simulation.random(100), () => this.#fetch(effect))
      case 'clean':
        this.#clean(effect)
        return this.done(effect.id, { of: 'clean', ok: true })
      case 'preflight': {
        const facts = simulation.options.faults?.machine?.(this) ?? {}
        return simulation.later(this, 1, () =>
          this.done(effect.id, {
            of: 'preflight',
            ok: true,
            facts: { platform: 'linux-x64', node: '24.0.0', ...facts }
          })
        )
      }
      case 'rehearse': {
        const { rehearse, walk, hasReadEntry } = simulation.options.faults ?? {}
        const failed = walk?.(effect.plans.at(-1)!)
        const cause = failed?.cause ?? rehearse?.(effect.version, this)
        const why = { transient: false, ...(failed?.step === undefined ? {} : { step: failed.step }) }
        return simulation.later(this, 20, () =>
          this.done(
            effect.id,
            cause === undefined
              ? { of: 'rehearse', ok: true, ...(hasReadEntry && { hasReadEntry }) }
              : { of: 'rehearse', ok: false, cause: createFailureReason('failed', cause), ...why }
          )
        )
      }
      case 'rehearseState': {
        const stateVersion = this.disk.meta?.current ?? 0
        const fault = simulation.options.faults?.rehearseState?.(effect.plan, effect.back, effect.isRepair)
        const failures = simulation.options.faults?.roundTrip?.() ?? []
        const findings = failures.map(result => ({ check: 'roundTrip', subject: '', result }) as const)
        const { count, ...untested } = simulation.options.faults?.untested?.(this) ?? {}
        const tested = effect.roundTrip && { roundTrip: { calls: 1, unchecked: [], findings } }
        return simulation.later(this, 50, () =>
          this.done(effect.id, {
            of: 'rehearseState',
            ...(fault === undefined
              ? {
                  ok: true,
                  rehearsed: {
                    ...rehearsalMeasurements,
                    ...(effect.isSample && rehearsalSummaryWithoutMeasurements),
                    ...tested,
                    ...untested,
                    ...(effect.counts && count && { count }),
                    stateVersion,
                    atMs: simulation.nowMs
                  }
                }
              : { ok: false, ...fault, cause: createFailureReason('rehearsal', fault.cause) })
          })
        )
      }
      case 'evaluateSchedule':
        return simulation.later(this, 1, () => {
          const { evaluate, asksOperators } = simulation.options
          const decision = evaluate?.(effect) ?? (asksOperators === true ? evaluateManualSchedule(effect) : eager)
          if (decision instanceof Error)
            this.done(effect.id, {
              of: 'evaluateSchedule',
              ok: false,
              cause: createFailureReason('failed', decision.message)
            })
          else this.done(effect.id, { of: 'evaluateSchedule', ok: true, decision })
        })
      case 'switchHost':
        return this.#switchHost(effect)
      case 'cancelSwitch':
        if (this.#switching?.id === effect.id) this.#switching.cancelled = true
        return
      case 'probe':
        return simulation.later(this, simulation.options.probeMs ?? 5, () =>
          this.done(effect.id, simulation.options.probe?.(this, effect) ?? { of: 'probe', ok: true })
        )
      case 'checkProgram': {
        const result = simulation.options.faults?.member?.(this, effect.check)
        const of = 'checkProgram'
        return simulation.later(this, 5, () =>
          this.done(
            effect.id,
            result === undefined
              ? { of, ok: true }
              : { of, ok: false, result, cause: createFailureReason('programCheck', result) }
          )
        )
      }
      case 'checkDatabases': {
        const { plan, status } = this.state.host
        const cause = createFailureReason('hostEnded', 'it was stopped')
        return simulation.later(this, 5, () => {
          if (effect.stopsProgram && status === 'up') this.input({ fact: 'hostExited', plan: plan!.plan, cause })
          const of = 'checkDatabases'
          const isDown = simulation.options.faults?.database?.(this) === true
          this.done(effect.id, isDown ? { of, ok: false, silent: 'db' } : { of, ok: true })
        })
      }
      case 'cancelRehearsal':
        // A cancelled rehearsal still delivers its result, which the core must ignore.
        return
      case 'announce':
        assertNoFalseCommit(effect.content)
        this.announced = {
          format: 1,
          network,
          peer: this.id,
          epoch: this.disk.epoch,
          seq: ++this.#seq,
          ...effect.content
        }
        return simulation.deliver(this, this.announced)
      case 'updateInstar':
        return simulation.later(this, 100, () => this.#updateInstar(effect))
      case 'forgetPeers':
        return
      case 'wake':
        simulation.cancel(this.#wake)
        simulation.later(this, effect.afterMs, this.#wake)
    }
  }

  #fetch({ id, bundle }: Extract<Effect, { effect: 'fetchBundle' }>): void {
    const { disk, simulation } = this
    if (simulation.options.scarceBundles !== undefined && !disk.bundles.has(bundle)) {
      if (this.removed.has(bundle)) throw new Error(`${this.index} needs ${bundle.slice(0, 8)}, which it has removed`)
      const isAnywhere = simulation.peers.some(each => each.disk.bundles.has(bundle))
      if (!isAnywhere) throw new Error(`${this.index} needs ${bundle.slice(0, 8)}, which no peer has any more`)
      if (!simulation.peers.some(each => each.isUp && each.disk.bundles.has(bundle)))
        return this.done(id, {
          of: 'fetchBundle',
          ok: false,
          cause: createFailureReason('notFetched', 'no running peer has it'),
          transient: true
        })
    }
    disk.bundles.add(bundle)
    this.done(id, { of: 'fetchBundle', ok: true })
  }

  /** Deletes the bundles that the peer has not needed for `retentionMs`. */
  #clean({ bundles, states }: Extract<Effect, { effect: 'clean' }>): void {
    const { disk, simulation } = this
    for (const bundle of disk.bundles) {
      if (bundles === 'all' || bundles.includes(bundle)) this.#unneeded.delete(bundle)
      else if (!this.#unneeded.has(bundle)) this.#unneeded.set(bundle, simulation.nowMs)
    }
    const retentionMs = simulation.options.scarceBundles?.retentionMs ?? 0
    for (const [bundle, sinceMs] of this.#unneeded) {
      if (simulation.nowMs - sinceMs < retentionMs) continue
      disk.bundles.delete(bundle)
      this.#unneeded.delete(bundle)
      this.removed.add(bundle)
    }
    if (states !== 'all') {
      disk.old = disk.old.filter(each => states.includes(each.generation))
      this.input({ fact: 'oldStates', states: disk.old })
    }
    if (simulation.options.scarceBundles !== undefined) this.#assertEnoughIsLeft()
  }

  /** Asserts that no peer has deleted a bundle too early: bundles that a stored state or another peer still needs must exist. */
  #assertEnoughIsLeft(): void {
    const { peers } = this.simulation
    const above = (version: number): string[] =>
      this.disk.trusted.slice(version - 1).flatMap(each => each.classes.map(({ bundle }) => bundle))
    for (const { version } of [
      ...this.disk.old,
      ...(this.disk.meta === undefined ? [] : [{ version: this.disk.meta.current }])
    ]) {
      const gone = above(version).find(bundle => this.removed.has(bundle) && !this.disk.bundles.has(bundle))
      if (gone !== undefined) throw new Error(`${this.index} has removed what its state of version ${version} needs`)
    }
    for (const { index, disk } of peers) {
      if (disk.meta === undefined) continue
      const gone = above(disk.meta.current).find(bundle => !peers.some(each => each.disk.bundles.has(bundle)))
      if (gone !== undefined)
        throw new Error(`no peer has what ${index} needs to come on from version ${disk.meta.current}`)
    }
  }

  /**
   * Does what the command `instar peer restore` does while the peer is stopped. If `isKilled` is true, the command crashes after it has
   * written its journal record.
   */
  restore(old: OldStateBackup, isKilled: boolean): void {
    const { disk, simulation } = this
    const { version, chainId, generation } = old
    disk.journal.push({ type: 'restore', version, chainId, atMs: simulation.wallMs() })
    if (isKilled || disk.meta === undefined) return
    this.#moveTo({
      ...disk.meta,
      current: version,
      chainId,
      steps: disk.records.get(version),
      generation: disk.meta.generation + 1
    })
    disk.old = disk.old.filter(each => each.generation !== generation)
  }

  /** Records the new current state on the simulated disk. Keeps the old state, so that it can be restored. */
  #moveTo(meta: StateMeta): void {
    const { disk, simulation } = this
    if (disk.meta !== undefined && disk.meta.current !== meta.current) {
      const { current: version, chainId, steps } = disk.meta
      disk.records.set(version, steps)
      disk.old = [
        ...disk.old,
        { generation: meta.generation, version, chainId, sinceMs: simulation.wallMs(), bytes: 100 }
      ]
    }
    disk.meta = meta
  }

  #metaAfter(plan: HostPlan): StateMeta {
    const { meta, records } = this.disk
    const { version, record } = plan.object
    const upgraded = plan.steps.at(-1)?.record ?? meta?.steps
    const steps =
      meta === undefined
        ? record
        : plan.rollBack === 'copy' && meta.current !== version
          ? records.get(version)
          : upgraded
    return { ...createStateMeta(plan, (meta?.generation ?? 0) + 1), ...omitUndefined({ steps }) }
  }

  #switchHost({ id, plan, purpose }: Extract<Effect, { effect: 'switchHost' }>): void {
    const { simulation } = this
    if (simulation.options.scarceBundles !== undefined)
      for (const { bundle } of listPlanModules(plan))
        if (!this.disk.bundles.has(bundle))
          throw new Error(`${this.index} is to load ${bundle.slice(0, 8)}, which is not here`)
    const switching = { id, cancelled: false }
    this.#switching = switching
    const fault = simulation.options.faults?.switch?.(plan, ++this.#switches, this)
    const fail = (cause: string, stage: SwitchStage, restored: boolean, isUnsettled = false): void => {
      if (restored) this.disk.walkedTo = undefined
      const transient = fault?.transient === true
      this.done(id, {
        of: 'switchHost',
        ok: false,
        cause: createFailureReason(isUnsettled ? 'unsettled' : 'failed', cause),
        transient,
        wasKilled: fault?.wasKilled === true,
        programFailed: fault?.programFailed === true,
        stage,
        restored,
        stateVersion: this.disk.meta?.current,
        steps: this.disk.meta?.steps
      })
    }
    // A rollback from a twin upgrade reuses the host process, whereas a rollback from a patch starts a new process. The contract revision
    // tells the two apart, because a patch does not change it.
    const isBackFromTwin =
      plan.rollBack === 'exact' && !plan.undoneExtensions && plan.object.revision !== this.disk.meta?.revision
    const isTakenOver = purpose === 'commit' || isBackFromTwin || plan.steps.some(step => step.transform === 'mapping')
    const stages: SwitchStage[] = isTakenOver
      ? ['activated']
      : ['spawned', 'loaded', 'holding', 'drained', 'closed', 'opened', 'transforming', 'transformed', 'activated']
    // A multi-version upgrade builds one state per version. `meta` keeps the old version until the last state is complete.
    const passed = plan.steps.slice(0, -1).filter(step => step.to > (this.disk.walkedTo ?? 0))
    if (!isTakenOver) stages.splice(stages.indexOf('transformed'), 0, ...passed.map(() => 'transforming' as const))
    const advance = (i: number): void => {
      const stage = stages[i]
      if (stage === 'transforming' && stages[i + 1] === 'transforming') this.disk.walkedTo = passed.shift()?.to
      if (stage === undefined) return this.#serve(id, plan)
      const isAsked = stage === 'holding' && plan.patience?.mustSettle === true
      if (isAsked && simulation.options.faults?.member?.(this, 'settled') !== undefined)
        return fail('busy', 'loaded', true, true)
      if (fault?.stage === stage) {
        if (fault.moved === true) this.#moveTo(this.#metaAfter(plan))
        return fail(fault.cause, stage, fault.restored ?? true)
      }
      // An upgrade can be cancelled until the peer has recorded the new state as current.
      if (switching.cancelled && (stage === 'transforming' || stage === 'transformed'))
        return fail('cancelled', stage, true)
      // A single write to the disk makes the new state the current one.
      if (stage === (isTakenOver ? 'activated' : 'transformed')) this.#moveTo(this.#metaAfter(plan))
      const writesOutside = stage === 'transforming' && simulation.options.writesOutside?.() === true
      this.input({ fact: 'switchStage', id, stage, ...(writesOutside && { writesOutside }) })
      simulation.later(this, 1 + simulation.random(10), () => advance(i + 1))
    }
    simulation.later(this, 1, () => advance(0))
  }

  /** Reports that the host serves calls. If the host has a new twin, the twin's state finishes building some time later (§8). */
  #serve(id: number, plan: HostPlan): void {
    const { simulation, disk } = this
    const twins = plan.future.filter(each => each.model === 'twin').map(each => each.revision)
    const building = twins.filter(each => !disk.twins.has(each))
    disk.twins = new Set([...disk.twins].filter(each => twins.includes(each)))
    for (const { revision, bundle } of plan.future) {
      const made = disk.futures.get(revision)
      if (made !== undefined && made !== bundle)
        throw new Error(`the future simulation object of ${revision} is given the state of another history`)
    }
    disk.futures = new Map(plan.future.map(({ revision, bundle }) => [revision, bundle]))
    disk.walkedTo = undefined
    this.done(id, {
      of: 'switchHost',
      ok: true,
      stateVersion: plan.object.version,
      steps: disk.meta?.steps,
      building,
      ...simulation.options.onServe?.(plan)
    })
    if (simulation.options.scarceBundles !== undefined) this.input({ fact: 'oldStates', states: disk.old })
    if (simulation.options.faults?.endlessBuild?.(this) === true) return
    for (const revision of building) {
      simulation.later(this, 50 + simulation.random(500), () => {
        // If another host has started meanwhile, that host rebuilds the twin's state from scratch.
        if (this.state.host.plan?.plan !== plan.plan || !this.state.host.building.has(revision)) return
        disk.twins.add(revision)
        this.input({ fact: 'simulationBuilt', plan: plan.plan, revision })
      })
    }
  }

  done(id: number, outcome: EffectOutcome): void {
    this.input({ fact: 'done', id, outcome })
  }

  /** Tells whether the peer has committed this version, and serves no other one. */
  isSettledAt(version: number): boolean {
    const { running, lowest, versions } = this.state
    return this.isUp && running === version && lowest === version && versions.get(version)?.phase !== 'trial'
  }

  isCommittedAt(version: number): boolean {
    const { running, versions, host } = this.state
    return this.isUp && running === version && versions.get(version)?.phase === 'committed' && host.status === 'up'
  }

  served(): readonly [number, number] | undefined {
    return buildRoutingTable(this.state).served
  }

  /** Returns why a version, or an update of Instar, is in its phase. */
  reasonOf(version: number): string | undefined {
    const progress = this.state.update.versions.get(version) ?? this.state.versions.get(version)
    return progress && fullTextOf(explainPhase(this.state, progress, this.waitOf(version)))
  }

  waitOf(version: number): Wait | undefined {
    const progress = this.state.update.versions.get(version) ?? this.state.versions.get(version)
    return progress && findWait(this.state, progress, this.now)
  }

  describe(): string {
    const phases = [...this.state.versions.values()].map(
      ({ version, phase }) => `v${version} ${phase} (${this.reasonOf(version) ?? ''})`
    )
    return `${this.index} ${this.isUp ? 'up' : 'down'} runs ${this.state.running}: ${phases.join(', ')} host ${this.state.host.status} ${fullTextOf(this.state.host.lastError) ?? ''} ${this.state.damage ?? ''}`
  }
}

const eager: ScheduleDecision = { decision: 'upgrade', reason: 'eager' }

/** Lets the peer upgrade immediately, unless the schedule is `manual` and no operator has approved the version. */
function evaluateManualSchedule({
  schedule,
  inputs
}: Extract<Effect, { effect: 'evaluateSchedule' }>): ScheduleDecision {
  return schedule.strategy.type !== 'manual' || inputs.approved
    ? eager
    : { decision: 'wait', kind: 'approval', reason: 'it is not approved', lookAgainMs: 3_600_000 }
}

function createStateMeta(plan: HostPlan, generation: number): StateMeta {
  return {
    format: 1,
    network,
    current: plan.object.version,
    chainId: plan.object.chainId,
    revision: plan.object.revision,
    generation,
    spaces: { object: `g${generation}`, past: {}, future: {} }
  }
}

function describeFact(fact: CoreEvent): string {
  switch (fact.fact) {
    case 'start':
      return `start, boot ${fact.epoch}, ${fact.entries.length} entries, state of version ${fact.found?.version ?? 'none'}`
    case 'versionTrusted':
      return `version ${fact.descriptor.version} is trusted`
    case 'announcement':
      return `a statement of another peer`
    case 'switchStage':
      return `switch ${fact.stage}`
    case 'done':
      return `${fact.outcome.of} ${fact.outcome.ok ? 'done' : `failed: ${'cause' in fact.outcome ? fullTextOf(fact.outcome.cause) : fact.outcome.silent}`}`
    case 'operator':
      return `operator: ${fact.word} ${fact.version ?? 'all'}`
    case 'halt':
      return `version ${fact.version} is halted${fact.unload ? ', to be unloaded' : ''}`
    case 'resume':
      return `version ${fact.version} is resumed`
    case 'forked':
      return `version ${fact.version} is forked`
    case 'decided':
      return `version ${fact.version} is decided: ${fact.keep === 'none' ? 'none' : fact.keep.slice(0, 8)}`
    default:
      return fact.fact
  }
}

function describeEffect(effect: Effect): string {
  switch (effect.effect) {
    case 'persist':
      return `persist ${effect.entries.map(describeEntry).join('; ')}`
    case 'switchHost':
      return `switchHost (${effect.purpose}) to ${describePlan(effect.plan)}`
    case 'announce': {
      const { running, floor, served, versions } = effect.content
      const phases = versions
        .map(({ version, phase, reason }) => `v${version} ${phase}${reason === undefined ? '' : ` "${reason}"`}`)
        .join(', ')
      return `announce running ${running.version} floor ${floor} serves ${served?.join('..') ?? 'nothing'}${phases === '' ? '' : `: ${phases}`}`
    }
    case 'rehearse':
      return `rehearse version ${effect.version}: ${effect.plans.map(describePlan).join(', then ')}`
    case 'rehearseState':
      return `rehearse ${describePlan(effect.plan)} on a copy of the state`
    default:
      return effect.effect
  }
}

function describeEntry(entry: JournalEntry): string {
  switch (entry.type) {
    case 'isolation':
      return `the isolation causes ${entry.causes ?? 'no inconclusive result'}`
    case 'joined':
      return `joined as ${entry.lineage.className} at ${entry.version}`
    case 'served':
      return `serves from ${entry.low}`
    case 'began':
      return 'began'
    case 'phase':
    case 'update':
      return `v${entry.version} ${entry.phase}`
    case 'walk':
      return `walks from ${entry.from} to ${entry.version}`
    case 'running':
      return `runs ${entry.version}`
    case 'rehearsed':
      return `v${entry.version} rehearsed on the state of v${entry.stateVersion}`
    case 'operator':
      return `${entry.word} ${entry.version}`
    case 'policy':
      return `policy ${JSON.stringify(entry.set)}`
    case 'trial':
      return describeTrial(entry)
    case 'reset':
      return 'reset'
    case 'quiet':
      return `v${entry.version} quiet for ${entry.quietMs} ms`
    case 'restore':
      return `restores version ${entry.version}`
    case 'resumed':
      return `v${entry.version} has another chance`
  }
}

function describeTrial({
  version,
  beganAtMs,
  before,
  failure,
  approved,
  verdict
}: Extract<JournalEntry, { type: 'trial' }>) {
  if (verdict !== undefined) return `verdict on the calls of v${version}: ${verdict}`
  const words = [
    ...(beganAtMs === undefined ? [] : ['begins']),
    ...(before === undefined ? [] : [`has ${before.calls} calls to compare with`]),
    ...(failure === undefined ? [] : [failure === '' ? 'is judged anew' : `has failed: ${failure}`]),
    ...(approved === undefined ? [] : ['is approved'])
  ]
  return `trial of v${version} ${words.join(', ')}`
}

function describePlan(plan: HostPlan): string {
  const past = plan.past.map(({ revision }) => `past ${revision}`)
  const future = plan.future.map(({ revision }) => `future ${revision}`)
  const steps = plan.steps.map(({ from, to }) => `${from}→${to}`)
  return [
    `object ${plan.object.version}`,
    ...past,
    ...future,
    ...(steps.length > 0 ? [`steps ${steps.join(' ')}`] : []),
    ...(plan.rollBack === undefined ? [] : ['back'])
  ].join(' + ')
}

function mulberry32(seed: number): () => number {
  let a = seed >>> 0
  return () => {
    a = (a + 0x6d2b79f5) | 0
    let t = Math.imul(a ^ (a >>> 15), 1 | a)
    t = (t + Math.imul(t ^ (t >>> 7), 61 | t)) ^ t
    return ((t ^ (t >>> 14)) >>> 0) / 4294967296
  }
}

/**
 * Asserts that an announcement reports no commit that the peer has not made. Other peers read the first entry of a version, and start their
 * own upgrades if that entry says `committed`.
 */
function assertNoFalseCommit({ versions, floor }: Extract<Effect, { effect: 'announce' }>['content']): void {
  const isWrong = versions.some(
    ({ version, phase }, index) =>
      phase === 'committed' && (version > floor || versions.findLastIndex(each => each.version === version) !== index)
  )
  if (isWrong) throw new Error(`a peer announces a commit that it has not made: ${JSON.stringify(versions)}`)
}

function certificateOf({ class: name }: Announcement): typeof certifiedAdmission {
  return name === 'none' && certifiedAdmission.by === 'certificate'
    ? { ...certifiedAdmission, class: name }
    : certifiedAdmission
}

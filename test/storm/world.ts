// The simulated environment of the storm: machines, a network that can be partitioned, and releases with configurable defects. The peers
// run the real core and the real scheduler, and report the real status.
import { findMonitoredVersion, type CoreEvent, type Effect, type PeerState } from '@instar/core'
import {
  appendVersion,
  createFailureReason,
  findInstarUpdate,
  previousVersionOnUpgradePath,
  toLocalTime,
  type Descriptor,
  type HostPlan,
  type ObjectPlan,
  type VersionLog
} from '@instar/formats'
import type { PeerStatus } from '@instar/node/control'
import { evaluate } from '@instar/scheduler'
import { listPlanBundles } from '../../packages/core/src/hosting/goal.js'
import { certifiedAdmission, strangerAdmission } from '../../packages/core/test/claims.js'
import { Simulation, SimulatedPeer, type SimulationOptions } from '../../packages/core/test/simulation.js'
import { buildPeerStatus, type StatusSources } from '../../packages/node/src/operator/status/status.js'
import type { AuthorSources, StepFile } from './sources.js'

export const minuteMs = 60_000

/**
 * The defects that a release can have. `poison` converts a database that the release has not declared, so that earlier releases no longer
 * start. With `route`, one rare read fails, which a replay or a trial finds. With `step`, the step that the release adds fails.
 */
export const codeDefects = ['load', 'start', 'crash', 'errors', 'refusals', 'poison', 'route', 'step'] as const

const rareRead = { check: 'error', subject: 'GET /private', result: 'answers with status 500' } as const

/** The simulated code of a release: its contract, its steps and its defect. */
export interface ReleaseCode {
  readonly id: number
  readonly format: AuthorSources['format']
  readonly added?: AuthorSources['added']
  readonly folder?: readonly StepFile[]
  /** The ids of the changes that its transform makes. A negative id undoes that change. */
  readonly converts?: readonly number[]
  /** Identifies the code of its transform, which a later release can reuse. */
  readonly transformHash?: string
  /** Only stories use `transform`, with which the conversion of the state fails in the rehearsal. */
  readonly flaw?: (typeof codeDefects)[number] | 'transform' | undefined
  /** The index of the only peer at which the defect appears. By default, it appears at all peers. */
  readonly flawAt?: number | undefined
}

/** What can be wrong with a machine. With `damagedCode`, a file of the running release is damaged, and no other peer sends it. */
export const machineFaults = ['fullDisk', 'noDownload', 'noRehearsal', 'slowMigration', 'damagedCode'] as const

/** A signed document. All peers get the documents in the same order. */
type SignedDocument = Descriptor | Parameters<SimulatedPeer['trust']>[0]

/** The ids of the steps or transforms that have run on the current state and on each old state. An id appears once for each run. */
export interface DataHistory {
  readonly version: number
  readonly had: readonly number[]
  readonly old: Readonly<Record<number, readonly number[]>>
}

/** The true state of a peer's simulated machine, such as its data, its faults and its side of a partition. */
export class SimulatedMachine {
  data: DataHistory | undefined
  side = 0
  isIdle = false
  trouble: (typeof machineFaults)[number] | undefined
  /** The bundle that no other peer sends while the trouble is `damagedCode`. */
  damagedBundle: string | undefined
  documentsCount = 0
  /** The id of the newest release that has converted the undeclared database. */
  poisonedBy = 0
  /** Whether the peer has had calls since it started, and so has a sample of reads for a replay. */
  hasSample = false
  /** The defect that the most recent rehearsal detects. */
  detected: ReleaseCode['flaw']
  /** The labels with which the peer starts. */
  labels: Readonly<Record<string, string>> = {}
  /** Whether the authors have revoked the peer, or declared it gone. */
  isExcluded = false
  /** The count of calls to the running code, with the version, epoch and round to which it belongs. */
  calls = { version: 0, epoch: 0, round: 0, count: 0 }
}

/** The holds, approvals and policy that the operator of one peer has set. */
export class OperatorChoices {
  readonly held = new Set<number>()
  holdsAll = false
  highest = Infinity
  channel = 'stable'
  readonly approved = new Set<number>()
  asks = false

  isUnanswered(version: number): boolean {
    return this.asks && !this.approved.has(version)
  }

  refuses(version: number): boolean {
    return this.isUnanswered(version) || this.holdsAll || this.held.has(version) || version > this.highest
  }
}

/** Observes each input and each effect of each peer. */
export interface Observer {
  /** Returns the input that the peer gets. Only a bug that a test has planted changes it. */
  input(peer: SimulatedPeer, fact: CoreEvent): CoreEvent | undefined
  effect(peer: SimulatedPeer, effect: Effect): void
}

/**
 * Returns a peer's state as the built package's type. The cast is needed because the simulation runs the core's sources, whose classes have
 * different types.
 */
export function stateOf(peer: SimulatedPeer): PeerState {
  return peer.state as unknown as PeerState
}

export class World {
  readonly simulation: Simulation
  readonly peers: readonly SimulatedPeer[]
  readonly machines: SimulatedMachine[]
  /** The code in each bundle. */
  readonly codes = new Map<string, ReleaseCode>()
  /** The sources of each version of the service. */
  readonly sources = new Map<number, AuthorSources>()
  /** The releases of Instar that do not start. */
  readonly badUpdates = new Set<string>()
  readonly documents: SignedDocument[] = []
  log: VersionLog = []
  observer: Observer | undefined
  /** For each peer, the bundles that its last rehearsal needs. */
  readonly #rehearsed = new Map<SimulatedPeer, readonly string[]>()

  constructor(seed: number, peersCount: number) {
    this.machines = Array.from({ length: peersCount }, () => new SimulatedMachine())
    const platform = { platform: 'linux-x64' }
    this.simulation = new Simulation({
      seed,
      peers: peersCount,
      compact: seed % 2 === 0,
      timing: { retryMinMs: 5000, retryMaxMs: 5 * minuteMs, lookEveryMs: 5 * minuteMs },
      // Every fourth peer has not opted in to updates of Instar.
      config: ({ index, disk }) => ({
        instar: disk.instar ?? '0.5.0',
        programs: platform,
        holdMs: 30_000,
        labels: this.machines[index]!.labels,
        ...(index % 4 < 3 && { updates: platform })
      }),
      evaluate: ({ schedule, inputs }) => evaluate(schedule.strategy, inputs, toLocalTime),
      faults: this.#faults()
    })
    this.peers = this.simulation.peers
    for (const peer of this.peers) this.#wire(peer)
  }

  /** Adds a machine whose peer has never started. */
  addPeer(): SimulatedPeer {
    this.machines.push(new SimulatedMachine())
    const peer = new SimulatedPeer(this.simulation, this.peers.length)
    this.simulation.peers.push(peer)
    this.#wire(peer)
    return peer
  }

  /** Returns the sources of the code that a version runs. An update of Instar keeps the code before it. */
  sourcesAt(version: number): AuthorSources {
    return this.sources.get(version) ?? this.sourcesAt(previousVersionOnUpgradePath(this.log, {}, version))
  }

  machineOf(peer: SimulatedPeer): SimulatedMachine {
    return this.machines[peer.index]!
  }

  codeOf({ bundle, program }: Pick<ObjectPlan, 'bundle' | 'program'>): ReleaseCode {
    return this.codes.get(program?.bundle ?? bundle)!
  }

  /** Returns the defect that the code of a host plan shows at a peer. */
  flawOf(peer: SimulatedPeer, { object }: HostPlan): ReleaseCode['flaw'] {
    const { flaw, flawAt = peer.index } = this.codeOf(object)
    return flawAt === peer.index ? flaw : undefined
  }

  /** Damages a bundle at a peer, by default that of the running release. The peer notices the damage at once. */
  damage(peer: SimulatedPeer, given?: string): void {
    const object = peer.state.host.plan?.object
    const bundle = given ?? object?.program?.bundle ?? object?.bundle
    if (bundle === undefined) return
    Object.assign(this.machineOf(peer), { trouble: 'damagedCode', damagedBundle: bundle })
    peer.disk.bundles.delete(bundle)
    peer.input({ fact: 'bundleLost', bundle })
  }

  /** Ends the admission of a peer at all other peers, as `instar member revoke` and `instar member gone` do. */
  exclude(peer: SimulatedPeer): void {
    this.machineOf(peer).isExcluded = true
    const admissions = new Map([[peer.id, strangerAdmission]])
    for (const other of this.peers) if (other !== peer) other.input({ fact: 'admissions', admissions })
  }

  areConnected(a: SimulatedPeer, b: SimulatedPeer): boolean {
    return a !== b && a.isUp && b.isUp && this.machineOf(a).side === this.machineOf(b).side
  }

  /** Publishes a document at a peer that has all earlier documents. Gossip then spreads it to the other peers. */
  sign(peer: SimulatedPeer, document: SignedDocument): void {
    this.documents.push(document)
    if ('classes' in document) this.log = appendVersion(this.log, document)
    this.#catchUp(peer, this.documents.length)
    this.#gossip()
  }

  /** Advances simulated time. Every ten seconds, callers call the peers that are not idle. */
  pass(durationMs: number, until: () => boolean = () => false): void {
    const { simulation } = this
    const endMs = simulation.nowMs + durationMs
    while (simulation.nowMs < endMs && !until()) {
      let isOver = false
      simulation.always(this.peers[0]!, Math.min(10_000, endMs - simulation.nowMs), () => (isOver = true))
      let eventsLeft = 50_000
      simulation.run(() => isOver || --eventsLeft === 0)
      if (eventsLeft === 0) throw new Error('The peers never rest.')
      for (const peer of this.peers) this.#call(peer)
    }
  }

  /** Moves peers to another side of a network partition. Peers that reconnect exchange their announcements and documents. */
  move(moved: readonly SimulatedPeer[], side: number): void {
    const before = this.peers.map(a => this.peers.map(b => this.areConnected(a, b)))
    for (const peer of moved) this.machineOf(peer).side = side
    for (const a of this.peers)
      for (const b of this.peers) {
        if (this.areConnected(a, b) === before[a.index]![b.index]) continue
        if (this.areConnected(a, b)) this.#meet(a, b)
        else this.#lose(a, b)
      }
    this.#gossip()
  }

  /** Returns the status of a running peer, including its entries for all other peers. */
  status(peer: SimulatedPeer): PeerStatus {
    const state = stateOf(peer)
    const connected = new Set(this.peers.filter(each => this.areConnected(peer, each)).map(each => each.id))
    const halts = [...state.halted].map(([version, halt]) => ({ version, ...halt, at: 'then', signedBy: [] }))
    const trust = { halts, forks: [...state.forked], forkSides: [], decisions: [] }
    const sources = {
      trust,
      contacts: { connected, ...(connected.size === 0 && { aloneSinceMs: 0 }) },
      problems: [],
      addresses: [],
      banned: [],
      building: [],
      fetches: new Map(),
      pausesMs: new Map(),
      callers: { listRecentCallers: () => [] }
    }
    return buildPeerStatus(state, sources as unknown as StatusSources, peer.now)
  }

  #wire(peer: SimulatedPeer): void {
    const [input, act, boot] = [peer.input.bind(peer), peer.act.bind(peer), peer.boot.bind(peer)]
    const isCutOff = (id: string) => this.peers.some(each => each.id === id && !this.areConnected(peer, each))
    const isExcluded = (id: string) => this.peers.some(each => each.id === id && this.machineOf(each).isExcluded)
    peer.input = fact => {
      if (!peer.isUp || (fact.fact === 'synced' && isCutOff(fact.peer))) return
      if (fact.fact === 'announcement' && isExcluded(fact.announcement.peer)) return
      // An announcement of an unreachable peer must be a stored one, so it arrives with that peer marked as silent.
      const isStored = fact.fact === 'announcement' && isCutOff(fact.announcement.peer)
      const heard = isStored ? { ...fact, silentMs: 0 } : this.#measured(peer, fact)
      const seen = this.observer === undefined ? heard : this.observer.input(peer, heard)
      if (seen !== undefined) input(seen)
    }
    peer.act = effect => {
      this.observer?.effect(peer, effect)
      if (effect.effect === 'rehearse') this.#rehearsed.set(peer, effect.plans.flatMap(listPlanBundles))
      if (effect.effect === 'rehearseState') {
        // After a restore, a rehearsal can begin before the host has started.
        const { plan: running = effect.plan } = peer.state.host
        this.#rehearsed.set(peer, [effect.plan, running].flatMap(listPlanBundles))
        const machine = this.machineOf(peer)
        const flaw = this.flawOf(peer, effect.plan)
        const isReplayed = effect.replays === true && machine.hasSample && this.flawOf(peer, running) !== flaw
        machine.detected = isReplayed || flaw === 'transform' ? flaw : undefined
      }
      // Delay repeated probes. A waiting peer repeats its probe every few seconds, which would take most of the storm's run time.
      const isRepeated =
        effect.effect === 'probe' &&
        [...peer.state.versions.values()].some(({ probe }) => probe.effect === effect.id && probe.before !== undefined)
      if (isRepeated) this.simulation.later(peer, 10 * minuteMs, () => act(effect))
      else act(effect)
    }
    peer.boot = () => {
      this.machineOf(peer).hasSample = false
      boot()
      this.#gossip()
      // A newcomer that has not joined yet is waiting for the peer that its operator has named, so it syncs with this peer now.
      for (const other of this.peers)
        if (other.state.lineage === undefined && this.log.length > 0 && this.areConnected(other, peer))
          this.#meet(other, peer)
      // The network may have split while the peer was down.
      for (const other of this.peers) if (other !== peer && !this.areConnected(other, peer)) this.#lose(other, peer)
    }
  }

  /** Changes the outcome of a rehearsal according to the machine's fault, such as a slow migration. */
  #measured(peer: SimulatedPeer, fact: CoreEvent): CoreEvent {
    if (fact.fact !== 'done') return fact
    const { outcome } = fact
    const { trouble, damagedBundle, detected } = this.machineOf(peer)
    if (outcome.of !== 'rehearse' && outcome.of !== 'rehearseState') return fact
    if (
      damagedBundle !== undefined &&
      this.#rehearsed.get(peer)?.includes(damagedBundle) &&
      !peer.disk.bundles.has(damagedBundle)
    ) {
      const cause = createFailureReason('notFetched', 'the bundle is not on this peer')
      return { ...fact, outcome: { of: outcome.of, ok: false, transient: true, cause } }
    }
    if (outcome.of !== 'rehearseState') return fact
    if (trouble === 'noRehearsal')
      return {
        ...fact,
        outcome: {
          of: outcome.of,
          ok: false,
          transient: true,
          cause: createFailureReason('machine', 'no space for the copy')
        }
      }
    if (detected === 'transform') {
      const cause = createFailureReason('transform', 'it stumbles over 13')
      return { ...fact, outcome: { of: outcome.of, ok: false, transient: false, cause } }
    }
    if (trouble !== 'slowMigration' || !outcome.ok) return fact
    return { ...fact, outcome: { ...outcome, rehearsed: { ...outcome.rehearsed, pauseMs: 5 * minuteMs } } }
  }

  #faults(): NonNullable<SimulationOptions['faults']> {
    return {
      delaysMs: (from, to) => (this.areConnected(from, to) ? [1 + this.simulation.random(50)] : []),
      machine: peer => (this.machineOf(peer).trouble === 'fullDisk' ? { freeDiskBytes: 0 } : {}),
      lostBundle: (peer, bundle) => {
        const { trouble, damagedBundle } = this.machineOf(peer)
        return trouble === 'noDownload' || (trouble === 'damagedCode' && bundle === damagedBundle)
      },
      candidate: ({ state }) =>
        this.badUpdates.has(findInstarUpdate(state.log, state.update.work!.task.version)!.release),
      rehearse: (version, { index }) => {
        const { bundle, program } = this.log[version - 1]!.descriptor.classes[0]!
        const { flaw, flawAt = index } = this.codes.get(program?.files['any'] ?? bundle)!
        return flaw === 'load' && flawAt === index ? 'it throws' : undefined
      },
      untested: peer =>
        this.machineOf(peer).detected === 'route' ? { replay: { reads: 1, findings: [rareRead] } } : undefined,
      switch: (plan, _, peer) => this.#start(peer, plan)
    }
  }

  /** Returns the failure if the code of a host plan cannot start at this peer, and otherwise undefined. */
  #start(peer: SimulatedPeer, plan: HostPlan) {
    const machine = this.machineOf(peer)
    const { id } = this.codeOf(plan.object)
    const flaw = this.flawOf(peer, plan)
    const programFailed = plan.object.program !== undefined
    const failsStep = plan.steps.some(step =>
      step.missing?.some(({ name, program = step.program! }) => {
        const code = this.codes.get(program.bundle)!
        return code.flaw === 'step' && (code.flawAt ?? peer.index) === peer.index && name === `${code.id}-step`
      })
    )
    const { host } = peer.state
    const isRestored = () => host.status === 'up' && this.codeOf(host.plan!.object).id >= machine.poisonedBy
    if (failsStep)
      return { cause: 'a step fails', stage: 'transforming', programFailed, restored: isRestored() } as const
    if (flaw === 'poison' && programFailed) machine.poisonedBy = Math.max(machine.poisonedBy, id)
    if (flaw !== 'start' && flaw !== 'poison' && id > machine.poisonedBy - 1) return undefined
    const isTakenOver = host.switching?.purpose === 'commit' || plan.steps.some(each => each.transform === 'mapping')
    return {
      cause: 'it exits',
      stage: isTakenOver ? 'activated' : 'opened',
      programFailed,
      restored: isRestored()
    } as const
  }

  /** Simulates one round of calls at a peer: its code either crashes, or reports health figures. */
  #call(peer: SimulatedPeer): void {
    const { host, epoch } = peer.state
    if (!peer.isUp || host.status !== 'up' || host.switching !== undefined) return
    if (peer.state.oldStates?.length !== peer.disk.old.length) peer.input({ fact: 'oldStates', states: peer.disk.old })
    const machine = this.machineOf(peer)
    const flaw = this.flawOf(peer, host.plan!)
    machine.hasSample ||= !machine.isIdle
    if (flaw === 'crash')
      return peer.input({
        fact: 'hostExited',
        plan: host.plan!.plan,
        crash: true,
        cause: createFailureReason('hostEnded', 'boom')
      })
    const { version = 0, round = 0 } = findMonitoredVersion(stateOf(peer)) ?? {}
    const { calls } = machine
    if (calls.version !== version || calls.epoch !== epoch || calls.round !== round)
      machine.calls = { version, epoch, round, count: 0 }
    // More calls would not change the figures.
    if (version === 0 || machine.isIdle || machine.calls.count >= 90) return
    const count = (machine.calls.count += 30)
    const [errors, accepted] = [flaw === 'errors' ? count : 0, flaw === 'errors' || flaw === 'refusals' ? 0 : count]
    const answers = { count, accepted, timed: count, medianMs: 5 }
    peer.input({
      fact: 'health',
      version,
      round,
      answered: accepted,
      failingRoutes: flaw === 'route' ? [rareRead.subject] : [],
      figures: { calls: count, errors },
      before: { calls: 100, errors: 0 },
      answers,
      answersBefore: { count: 100, accepted: 100, timed: 100, medianMs: 5 }
    })
  }

  #meet(peer: SimulatedPeer, { id, announced }: SimulatedPeer): void {
    if (announced !== undefined)
      peer.input({ fact: 'announcement', announcement: announced, ageMs: 0, admission: certifiedAdmission })
    peer.input({ fact: 'silence', peers: [id], silentMs: undefined })
    peer.input({ fact: 'synced', peer: id })
  }

  #lose(peer: SimulatedPeer, other: SimulatedPeer): void {
    const silentMs = peer.state.config.timing.lostAfterMs
    this.simulation.later(peer, silentMs, () => {
      if (!this.areConnected(peer, other)) peer.input({ fact: 'silence', peers: [other.id], silentMs })
    })
  }

  /** Gives each peer the list of its neighbours, and the documents that they have. */
  #gossip(): void {
    for (const peer of this.peers) {
      const neighbours = this.peers.filter(each => this.areConnected(peer, each))
      const ids = neighbours.map(each => each.id)
      if (ids.join() !== peer.state.neighbours?.join()) peer.input({ fact: 'neighbours', peers: ids })
      const count = Math.max(...neighbours.map(each => this.machineOf(each).documentsCount))
      if (count > this.machineOf(peer).documentsCount)
        this.simulation.later(peer, 1 + this.simulation.random(200), () => this.#catchUp(peer, count))
    }
  }

  #catchUp(peer: SimulatedPeer, count: number): void {
    const machine = this.machineOf(peer)
    const missing = this.documents.slice(machine.documentsCount, count)
    machine.documentsCount += missing.length
    // A real peer stores all documents of a sync, and applies orders such as halts before the new versions.
    for (const each of missing) if (!('classes' in each)) peer.trust(each)
    for (const descriptor of missing.filter(each => 'classes' in each)) {
      peer.disk.trusted.push(descriptor)
      peer.input({ fact: 'versionTrusted', descriptor })
    }
  }
}

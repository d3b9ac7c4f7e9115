// Checks the seven promises (A to G) of docs/internals/rules.md. The checks use the simulation's own record of events, and not the code
// that they test.
import { type CoreEvent, type Effect, findOperatorCommandBlocker, hasService, type Wait } from '@instar/core'
import {
  channelOf,
  channelsOf,
  type Descriptor,
  findClassUpgrade,
  findInstarUpdate,
  findSupersedingVersion,
  type HostPlan,
  listChannelUpgradePath,
  reportsFailure,
  satisfiesInstarRequirement
} from '@instar/formats'
import type { PeerStatus, RollOut } from '@instar/node/control'
import { tallyServiceRollOut } from '../../packages/cli/src/trust/follow-roll-out.js'
import type { SimulatedPeer } from '../../packages/core/test/simulation.js'
import { dataAfterSwitch } from './data.js'
import { WaitChecker } from './waits.js'
import { OperatorChoices, stateOf, type Observer, type World } from './world.js'

/** The error that reports a violation of one of the seven promises in docs/internals/rules.md. */
export class PromiseBreach extends Error {
  constructor(promise: 'A' | 'B' | 'C' | 'D' | 'E' | 'F' | 'G', words: string) {
    super(`Promise ${promise} is broken: ${words}.`)
  }
}

/** A bug that a test plants in Instar's behaviour, to prove that the storm detects it. */
export interface PlantedBug {
  readonly fact?: (fact: CoreEvent, peer: SimulatedPeer) => CoreEvent | undefined
  /** Changes what a switch does to the data. */
  readonly plan?: (plan: HostPlan) => HostPlan
  readonly status?: (status: PeerStatus) => PeerStatus
  readonly wait?: (wait: Wait) => Wait
  readonly effect?: (effect: Effect) => Effect
}

export class PromiseChecker implements Observer {
  readonly operators: OperatorChoices[]
  readonly #world: World
  readonly #mistake: PlantedBug
  readonly #waits: WaitChecker
  /** For each peer, the plan of its last switch. */
  readonly #plans = new Map<SimulatedPeer, HostPlan>()
  /** The versions that have failed or were inconclusive since their last resume. */
  readonly #troubled = new Set<number>()
  /** The versions that a peer has committed, or that the authors have resumed. */
  readonly #released = new Set<number>()
  /** For each peer, the version whose trial has reported failed calls. */
  readonly #sawErrors = new Map<SimulatedPeer, number>()
  /** For each peer, the version that its replay has caught, and the version of the peer's state at that time. */
  readonly #caught = new Map<SimulatedPeer, string>()
  readonly #resumed = new Set<number>()

  constructor(world: World, mistake: PlantedBug) {
    this.#world = world
    this.#mistake = mistake
    this.#waits = new WaitChecker(world)
    this.operators = world.peers.map(() => new OperatorChoices())
  }

  input(peer: SimulatedPeer, fact: CoreEvent): CoreEvent | undefined {
    this.#waits.input(peer, fact)
    if (peer.disk.meta?.current !== this.#world.machineOf(peer).data?.version) this.#checkData(peer)
    if (fact.fact === 'health' && fact.figures.errors > 0 && peer.state.versions.get(fact.version)?.phase === 'trial')
      this.#sawErrors.set(peer, fact.version)
    if (fact.fact === 'start' || fact.fact === 'resume' || fact.fact === 'operator') this.#sawErrors.delete(peer)
    return this.#mistake.fact === undefined ? fact : this.#mistake.fact(fact, peer)
  }

  effect(peer: SimulatedPeer, effect: Effect): void {
    const silence = this.#waits.effect(peer, this.#mistake.effect?.(effect) ?? effect)
    if (silence !== undefined) throw new PromiseBreach('C', silence)
    if (effect.effect === 'switchHost') this.#plans.set(peer, this.#mistake.plan?.(effect.plan) ?? effect.plan)
    if (effect.effect === 'updateInstar' && effect.task.step === 'restart') this.#checkNo(peer, effect.task.version)
    // Exempt the running version, because a rollback needs the code of the trial that it ends.
    const loaded = versionsRunBy(effect).find(
      each => each !== peer.state.running && this.operators[peer.index]!.isUnanswered(each)
    )
    if (loaded !== undefined)
      throw new PromiseBreach('D', `peer ${peer.index} runs code of version ${loaded} before its operator has answered`)
    if (effect.effect === 'announce')
      for (const each of [...effect.content.versions, ...(effect.content.pastFailures ?? [])])
        if ((reportsFailure(each) || 'doubt' in each) && each.isExcused !== true) this.#troubled.add(each.version)
    if (effect.effect === 'announce' && JSON.stringify(effect.content).includes('/private'))
      throw new Error(`Peer ${peer.index} announces a route.`)
    if (effect.effect !== 'persist') return
    for (const entry of effect.entries) {
      if (entry.type === 'rehearsed' && entry.replay !== undefined)
        this.#caught.set(peer, `${entry.version} on ${entry.stateVersion}`)
      if (entry.type !== 'phase' || findInstarUpdate(peer.state.log, entry.version) !== undefined) continue
      if (entry.phase === 'preparing') this.#checkUpgrade(peer, entry.version)
      const [, revert] = /^version (\d+) reverts it$/.exec(entry.cause ?? '') ?? []
      if (entry.phase === 'rollingBack' && revert !== undefined) this.#checkNo(peer, Number(revert))
      if (entry.phase === 'committed') this.#checkCommit(peer, entry.version)
    }
  }

  /** Forgets what the peer's replay has caught, because a restore erases that result at the peer too. */
  restored(peer: SimulatedPeer): void {
    this.#caught.delete(peer)
  }

  resumed(version: number): void {
    this.#released.add(version)
    this.#resumed.add(version)
    // Clear the failure only if all peers are connected. A peer that has not received the resume still announces its failure.
    if (this.#world.peers.every(peer => this.#world.areConnected(peer, this.#world.peers[0]!) || peer.index === 0))
      this.#troubled.delete(version)
  }

  /** Checks promise A: a release has the run command from its author's sources, and supersedes no version without a reason. */
  checkRelease({ classes, supersedes, version }: Descriptor, run: readonly string[], isChosen: boolean): void {
    for (const { program } of classes)
      if (program !== undefined && program.run.join() !== run.join())
        throw new PromiseBreach(
          'A',
          `version ${version} runs "${program.run.join(' ')}", but its author saw "${run.join(' ')}"`
        )
    const orders = this.#world.documents
      .filter(each => 'fact' in each)
      .filter(each => each.fact === 'halt' || each.fact === 'resume')
    const isHalted = (bad: number) => orders.findLast(each => each.version === bad)?.fact === 'halt'
    if (!isChosen && supersedes.length > 0 && !supersedes.some(bad => this.#troubled.has(bad) || isHalted(bad)))
      throw new PromiseBreach(
        'A',
        `version ${version} supersedes ${supersedes.join(' and ')}, which the authors have resumed`
      )
  }

  status(peer: SimulatedPeer): PeerStatus {
    const status = this.#world.status(peer)
    return this.#mistake.status?.(status) ?? status
  }

  /** Returns the records of a peer's problems. */
  problems(peer: SimulatedPeer): NonNullable<PeerStatus['problemRecords']> {
    return this.status(peer).problemRecords
  }

  /** Checks promise C: the peer accepts each command that its status suggests. This check reads the status texts, as an operator does. */
  #checkOffers(peer: SimulatedPeer, { problems, versions }: PeerStatus): void {
    const texts = versions.flatMap(({ version, reason = '', approval }) => [
      reason,
      approval ? `instar peer approve ${version}` : ''
    ])
    for (const text of [...problems, ...texts])
      for (const [offer, command, number, now] of text.matchAll(
        /(?<!')instar (peer approve|resume --local|halt --local) (\d+)( --now)?/g
      )) {
        const isTrial = versions.some(each => each.version === Number(number) && each.phase === 'trial')
        const yes = command === 'resume --local' ? 'resume' : now ? 'goNow' : 'approve'
        const order = command === 'halt --local' ? (isTrial ? 'rollBack' : 'hold') : yes
        const refusal = findOperatorCommandBlocker(stateOf(peer), order, Number(number))
        if (refusal !== undefined)
          throw new PromiseBreach('C', `peer ${peer.index} offers ${offer} in "${text}", and answers "${refusal}"`)
      }
  }

  /** Checks promise F: the cause of each reported wait exists. */
  checkWaits(peer: SimulatedPeer): void {
    for (const version of peer.isUp && peer.announced && peer.state.lineage ? peer.state.versions.keys() : []) {
      const wait = peer.waitOf(version)
      const breach =
        wait && this.#waits.check(peer, this.operators[peer.index]!, version, this.#mistake.wait?.(wait) ?? wait)
      if (breach !== undefined) throw new PromiseBreach('F', breach)
    }
  }

  /** Checks promises E and F: the status names the version that really serves calls, and reports a problem if all calls fail. */
  checkStatus(peer: SimulatedPeer): void {
    const { host, log, config, lineage } = peer.state
    if (!peer.isUp || lineage === undefined || host.status !== 'up' || host.switching !== undefined) return
    const status = this.status(peer)
    const { running, versions, problems } = status
    this.#checkOffers(peer, status)
    const code = log.findLast(
      ({ version }) => version <= running.version && findInstarUpdate(log, version) === undefined
    )
    if (code?.version !== host.plan!.object.version)
      throw new PromiseBreach(
        'F',
        `peer ${peer.index} runs version ${host.plan!.object.version}, but says ${running.version}`
      )
    for (const { version, phase, instar } of versions) {
      const isOver = satisfiesInstarRequirement(`>=${instar ?? ''}`, peer.disk.launch?.trial?.previous ?? config.instar)
      if (instar !== undefined && isOver !== (phase === 'committed') && phase !== 'superseded')
        throw new PromiseBreach(
          'F',
          `peer ${peer.index} runs Instar ${config.instar}, but version ${version} is ${phase} there`
        )
    }
    const { calls } = this.#world.machineOf(peer)
    const isJudged = calls.version === code.version && calls.epoch === peer.state.epoch && calls.count > 0
    if (
      isJudged &&
      this.#world.flawOf(peer, host.plan!) === 'errors' &&
      problems.length === 0 &&
      !this.#wasApproved(peer)
    )
      throw new PromiseBreach('E', `all calls fail at peer ${peer.index}, and its status has no problem`)
  }

  /** F: `release` counts each live member of the release's channels, and counts none as committed that runs an older version. */
  checkEnding(peer: SimulatedPeer): void {
    const { log } = this.#world
    const { version, descriptor } = log.at(-1)!
    if (descriptor.instar !== undefined) return
    const status = this.status(peer)
    const members = [
      ...(status.joined ? [{ ...status, running: status.running.version }] : []),
      ...status.peers.filter(each => each.admitted && each.reachable)
    ].filter(hasService)
    const behind = members.filter(each => each.running < version && channelsOf(descriptor).includes(channelOf(each)))
    const { peers, committed } = tallyServiceRollOut(log, { version, peers: [] } as unknown as RollOut, status, [])
    if (peers - committed < behind.length)
      throw new PromiseBreach(
        'F',
        `release at peer ${peer.index} counts ${committed} of ${peers} peers, but version ${version} is missing at ${behind.length}`
      )
  }

  #wasApproved(peer: SimulatedPeer): boolean {
    return this.operators[peer.index]!.approved.size > 0
  }

  /** Checks promise A: no step or transform runs twice or is skipped, and no code runs on data that it cannot read. */
  #checkData(peer: SimulatedPeer): void {
    const fail = (words: string): never => {
      throw new PromiseBreach('A', `peer ${peer.index} ${words}`)
    }
    const machine = this.#world.machineOf(peer)
    const { version, had } = (machine.data = dataAfterSwitch(machine.data, this.#plans.get(peer)!, this.#world, fail))
    const { needs, reads } = this.#world.sourcesAt(version)
    const facts = `version ${version} needs [${needs.join()}], and the data has had [${had.join()}]`
    if (new Set(had).size < had.length) fail(`has run a step twice: ${facts}`)
    if (needs.some(each => !had.includes(each))) fail(`has skipped a step: ${facts}`)
    if (had.some(each => ![...needs, ...reads].includes(each)))
      fail(`runs code on a step that it does not read: ${facts}`)
  }

  /** Checks promise D: a peer installs only the releases of its operator's channel, and the versions from before that channel's first release. */
  #checkChannel(peer: SimulatedPeer, version: number): void {
    const { channel } = this.operators[peer.index]!
    const offered = peer.state.log
      .filter(each => channelsOf(each.descriptor).includes(channel))
      .map(each => each.version)
    if (!offered.includes(version) && !(version < (offered[0] ?? 0)))
      throw new PromiseBreach(
        'D',
        `peer ${peer.index} installs version ${version}, which is not for its channel ${channel}`
      )
  }

  #checkNo(peer: SimulatedPeer, version: number): void {
    if (this.operators[peer.index]!.refuses(version))
      throw new PromiseBreach('D', `peer ${peer.index} installs version ${version}, although its operator has said no`)
  }

  #checkUpgrade(peer: SimulatedPeer, version: number): void {
    const { log, lineage, roster, running, halted, forked } = peer.state
    const { channel, approved } = this.operators[peer.index]!
    this.#checkChannel(peer, version)
    // The approval of a later version lets the peer skip one that its operator has not allowed.
    const isSkipped = (passed: number) =>
      peer.state.versions.get(passed)?.phase === 'superseded' && Math.max(...approved) > passed
    for (const passed of listChannelUpgradePath(log, channel, running))
      if (passed <= version && findInstarUpdate(log, passed) === undefined && !isSkipped(passed))
        this.#checkNo(peer, passed)
    if (
      findSupersedingVersion(log, version, channel) !== undefined ||
      halted.has(version) ||
      [...forked].some(each => each <= version)
    )
      throw new PromiseBreach('E', `peer ${peer.index} installs version ${version}, which is stopped`)
    const isAccepted = this.#resumed.has(version) || this.operators[peer.index]!.approved.has(version)
    if (this.#caught.get(peer) === `${version} on ${peer.state.host.stateVersion}` && !isAccepted)
      throw new PromiseBreach('E', `peer ${peer.index} installs version ${version}, which its replay has caught`)
    const hasWaves = ['waves', 'rolling'].includes(findClassUpgrade(log, lineage!, version)!.schedule.strategy.type)
    if (!hasWaves || this.#released.has(version) || this.#wasApproved(peer)) return
    // Check only networks with fewer than eight peers, because there each wave has exactly one peer.
    for (const { announcement, silentMonoMs } of roster.size < 7 ? roster.values() : [])
      if (
        silentMonoMs === undefined &&
        channelOf(announcement) === channel &&
        announcement.versions.some(each => each.version === version && each.phase === 'trial' && each.doubt)
      )
        throw new PromiseBreach(
          'E',
          `peer ${peer.index} installs version ${version}, whose trial is inconclusive at a live peer`
        )
  }

  #checkCommit(peer: SimulatedPeer, version: number): void {
    if (version !== peer.state.running) return
    if (!this.#world.machineOf(peer).isIdle) this.#released.add(version)
    if (this.#sawErrors.get(peer) === version && !this.#wasApproved(peer))
      throw new PromiseBreach(
        'G',
        `peer ${peer.index} commits version ${version}, although all calls of its trial have failed`
      )
  }
}

/** Returns the versions whose code an effect runs before their installation. */
function versionsRunBy(effect: Effect): readonly number[] {
  if (effect.effect === 'rehearse' || effect.effect === 'rehearseState') return [effect.version]
  if (effect.effect === 'evaluateSchedule') return [effect.inputs.version]
  if (effect.effect === 'switchHost') return effect.plan.future.map(each => each.revision)
  return effect.effect === 'updateInstar' && effect.task.step === 'rehearse' ? [effect.task.version] : []
}

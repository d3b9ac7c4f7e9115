// The storm is a simulation that runs releases, commands and faults in random order. Afterwards the faults end, and the author and the
// operators do only what Instar advises.
import { findOperatorCommandBlocker, isOffUpgradePath, type OperatorCommandKind, type Remedy } from '@instar/core'
import {
  describePhase,
  findInstarUpdate,
  findSupersedingVersion,
  lacksUpgradePathInChannel,
  newestVersionInChannel,
  satisfiesInstarRequirement,
  takesPartInRollOut
} from '@instar/formats'
import {
  findRollOutBlocker,
  isAwaitingOperatorApproval,
  listAllMembers,
  type RollOutBlocker,
  UnansweredQuestionsError
} from '@instar/planner'
import type { SimulatedPeer } from '../../packages/core/test/simulation.js'
import { mergeReleaseOptions, SimulatedAuthor, type ExtraReleaseOptions } from './author.js'
import { PromiseBreach, PromiseChecker, type PlantedBug } from './promises.js'
import { minuteMs, OperatorChoices, stateOf, World } from './world.js'
import { backUp, restoreOldState } from './restores.js'
import { isHarmless, isVersionCommand, type StormScenario, type StormStep } from './steps.js'

/**
 * If no peer changes its phase for this long, the network is at a standstill. By then, every timeout that is shorter than the schedule's
 * deadline has expired.
 */
const standstillMs = 62 * minuteMs

const commandByOrder = {
  approve: 'peer approve',
  goNow: 'peer approve --now',
  resume: 'resume --local',
  hold: 'halt --local',
  rollBack: 'halt --local'
}

export class Storm {
  readonly world: World
  readonly author: SimulatedAuthor
  readonly promises: PromiseChecker
  /** The log of the commands that the author and the operators have run, and of their results. */
  readonly transcript: string[] = []
  readonly #scenario: StormScenario
  /** The peers that are switched off. Other peers restart by themselves. */
  readonly #absent = new Set<SimulatedPeer>()
  /** For each peer, the function that restores its last backup. */
  readonly #backups = new Map<SimulatedPeer, () => void>()

  constructor(scenario: StormScenario, mistake: PlantedBug = {}) {
    const world = (this.world = new World(scenario.seed, scenario.peersCount))
    this.#scenario = scenario
    this.promises = world.observer = new PromiseChecker(world, mistake)
    this.author = new SimulatedAuthor(world, scenario.isProgram, scenario.channels !== undefined)
    this.author.distort = ({ status, ...rest }) => ({ ...rest, status: mistake.status?.(status) ?? status })
    this.author.onRelease = (published, run, isChosen) => {
      const { version, supersedes } = published
      const starts = published.classes.map(({ from = version - 1 }) => from)
      for (const each of this.author.refusals)
        this.#say(`  refused: ${each instanceof UnansweredQuestionsError ? each.options.join(' ') : each.message}`)
      const ways =
        published.channels === undefined
          ? ''
          : ` for ${JSON.stringify(published.channels).replaceAll('"', '')} from ${starts.join(', ')}`
      this.#say(`  version ${version}${ways}${supersedes.length === 0 ? '' : ` supersedes ${supersedes.join(', ')}`}`)
      for (const { files, className: _, ...rest } of published.steps ?? [])
        this.#say(`  ${JSON.stringify({ files: Object.keys(files), ...rest }).replaceAll('"', '')}`)
      this.promises.checkRelease(published, run, isChosen)
    }
    for (const peer of world.peers) peer.boot()
    this.author.create(world.peers[0]!)
    world.pass(minuteMs, () => world.peers.every(peer => peer.state.host.status === 'up'))
    for (const peer of scenario.channels === undefined ? [] : world.peers)
      this.#choose(peer, scenario.channels![peer.index % scenario.channels!.length]!)
    for (const peer of world.peers) this.#manageData(peer, { does: 'peer backup' })
  }

  /** Runs the steps and the recovery. @throws Error with the broken promise and the transcript */
  async run(): Promise<void> {
    try {
      for (const each of this.#scenario.steps) await this.take(each)
      if (this.#scenario.steps.every(isHarmless)) this.#expectNoPerson()
      this.#settle()
      this.#checkWaits()
      this.#heal()
      await this.#repair()
    } catch (cause) {
      const peers = this.world.peers.slice(0, 6).map(peer => `  ${peer.describe()}`)
      const { peersCount, isProgram } = this.#scenario
      const head = `${peersCount} peers run a ${isProgram ? 'program' : 'class'}.`
      throw new Error([(cause as Error).message, head, ...this.transcript, 'In the end:', ...peers].join('\n'), {
        cause
      })
    }
  }

  /** Takes one step, lets its time pass, and checks the status of all peers. */
  async take(given: StormStep): Promise<void> {
    const { world } = this
    const { at = 0, thenMs = 0, does, ...details } = given
    const peer = world.peers[at % world.peers.length]!
    this.#say(`peer ${peer.index}: ${does} ${JSON.stringify(details).replaceAll('"', '')}, then ${thenMs / 1000} s`)
    const error = await this.#do(peer, given)
    if (error !== undefined) this.#say(`  ${error}`)
    this.#pass(thenMs)
  }

  /** Returns the error of a command, or why the step is skipped. */
  async #do(peer: SimulatedPeer, given: StormStep): Promise<string | undefined> {
    const { world, author } = this
    const newest = world.log.length
    const needsKeys = ['release', 'promote', 'revert', 'update', 'fork'].includes(given.does)
    if (needsKeys && (!author.canWorkAt(peer) || peer.state.forked.size > 0)) return 'skipped'
    if (given.does === 'release') return author.release(peer, given.change)
    if (given.does === 'revert') return author.revert(peer, given.on)
    if (given.does === 'promote') return author.promote(peer, given.from, given.to)
    if (given.does === 'peer policy channel') return this.#choose(peer, given.channel)
    if (['peer backup', 'restore backup', 'peer restore'].includes(given.does)) return this.#manageData(peer, given)
    if (given.does === 'follow advice') return this.#takeAnyRemedy()
    if (given.does === 'hold all') return this.#order(peer, 'halt --local', undefined)
    if (given.does === 'ask') return this.#order(peer, 'peer policy ask on', undefined)
    if (isVersionCommand(given))
      return newest === 1 ? 'skipped' : this.#order(peer, given.does, Math.max(2, newest - (given.back ?? 0)))
    this.#happen(peer, given)
    return undefined
  }

  #takeAnyRemedy(): string | undefined {
    const { peers, simulation } = this.world
    const offers = peers
      .filter(peer => peer.isUp)
      .flatMap(peer => this.#remediesAt(peer).flatMap(remedy => (remedy.order ? { peer, remedy } : [])))
    if (offers.length === 0) return 'skipped'
    const { peer, remedy } = offers[simulation.random(offers.length)]!
    this.#take(peer, remedy)
    return undefined
  }

  #remediesAt(peer: SimulatedPeer): Remedy[] {
    return this.promises.problems(peer).flatMap(each => each.remedies ?? [])
  }

  /** Runs a suggested remedy, and checks promise C: the peer accepts the remedy, and its status then changes. */
  #take(peer: SimulatedPeer, { command, order, version }: Remedy): void {
    const look = () => {
      const { problems, versions } = this.promises.status(peer)
      return JSON.stringify([problems, versions.map(each => [each.phase, each.reason, each.approval, each.held])])
    }
    const before = look()
    this.#say(`peer ${peer.index}: ${command}`)
    const refusal = this.#order(peer, commandByOrder[order!], version)
    if (refusal !== undefined || look() === before)
      throw new PromiseBreach('C', `${command} changes nothing at peer ${peer.index}: ${refusal ?? before}`)
  }

  #choose(peer: SimulatedPeer, channel: string): string | undefined {
    if (!peer.isUp) return 'skipped'
    peer.killAt = undefined
    this.promises.operators[peer.index]!.channel = channel
    peer.input({ fact: 'policy', set: { channel }, unset: [] })
    return undefined
  }

  #manageData(peer: SimulatedPeer, given: StormStep): string | undefined {
    const [machine, operator] = [this.world.machineOf(peer), this.promises.operators[peer.index]!]
    if (!peer.isUp || machine.data === undefined || peer.state.host.switching !== undefined) return 'skipped'
    peer.killAt = undefined
    if (given.does === 'peer backup') this.#backups.set(peer, backUp(peer, machine, operator))
    else this.promises.restored(peer)
    if (given.does === 'restore backup') this.#backups.get(peer)?.()
    return given.does === 'peer restore' ? restoreOldState(peer, machine, operator, given.back ?? 0) : undefined
  }

  /** Starts a new peer in the channel of another one. */
  #join(beside: SimulatedPeer): void {
    const { operators } = this.promises
    const { channel } = operators[beside.index]!
    operators.push(Object.assign(new OperatorChoices(), { channel }))
    const peer = this.world.addPeer()
    peer.disk.journal.push({ type: 'policy', set: { channel } })
    peer.boot()
  }

  #happen(peer: SimulatedPeer, given: StormStep): void {
    const { world } = this
    const machine = world.machineOf(peer)
    const { does } = given
    if (given.does === 'update') this.author.update(peer, given.isBad ?? false)
    if (given.does === 'trouble') machine.trouble = given.trouble
    if (given.does === 'trouble' && given.trouble === 'damagedCode') world.damage(peer)
    if (does === 'fork' && world.log.length > 1) world.sign(peer, { fact: 'forked', version: world.log.length })
    if (does === 'leave') this.#absent.add(peer)
    if (does === 'leave' || does === 'crash') peer.kill()
    if (does === 'newcomer') this.#join(peer)
    if (does === 'return') this.#bringBack(peer)
    if (does === 'cut off') world.move([peer], 1 + peer.index)
    if (does === 'split') world.move(world.peers.slice(peer.index), -1)
    if (does === 'idle') machine.isIdle = !machine.isIdle
    if (does === 'a week passes') world.simulation.wallJumpMs += 8 * 1440 * minuteMs
    if (does !== 'crash soon') return
    let effectsLeft = world.simulation.random(120)
    peer.killAt = () => effectsLeft-- === 0
  }

  /** Runs a command of an author or an operator at a peer. Returns the reason if the command has no effect. */
  #order(peer: SimulatedPeer, command: string, version: number | undefined): string | undefined {
    const { world, promises } = this
    const operator = promises.operators[peer.index]!
    const isSigned = ['halt', 'halt --unload', 'resume', 'network resolve'].includes(command)
    if (!peer.isUp || (version ?? 0) > peer.state.log.length || (isSigned && !this.author.canWorkAt(peer)))
      return 'skipped'
    // Cancel a scheduled crash, because the real command returns only after the journal has recorded it.
    peer.killAt = undefined
    const give = (word: OperatorCommandKind): string | undefined => {
      const obstacle = findOperatorCommandBlocker(stateOf(peer), word, version)
      if (obstacle === undefined) peer.input({ fact: 'operator', word, ...(version !== undefined && { version }) })
      return obstacle
    }
    if (command === 'halt --local' && version === undefined) {
      peer.input({ fact: 'policy', set: { hold: 'unload' }, unset: [] })
      operator.holdsAll = true
    } else if (command === 'resume --local') {
      const wasHeld = version === undefined ? operator.holdsAll : operator.held.delete(version)
      operator.holdsAll &&= version !== undefined
      const obstacle = give('resume')
      if (obstacle === undefined || !wasHeld) return obstacle
      if (version === undefined) operator.holdsAll = true
      else operator.held.add(version)
      return obstacle
    } else if (command.startsWith('peer policy ask')) {
      operator.asks = command.endsWith('on')
      peer.input({ fact: 'policy', set: { ask: operator.asks }, unset: [] })
    } else if (command === 'peer policy highest-version') {
      operator.highest = version ?? Infinity
      peer.input(
        version === undefined
          ? { fact: 'policy', set: {}, unset: ['highestVersion'] }
          : { fact: 'policy', set: { highestVersion: version }, unset: [] }
      )
    } else if (version === undefined) return 'skipped'
    else if (command === 'halt --local') {
      const { phase } = promises.status(peer).versions.find(each => each.version === version) ?? {}
      if (phase === 'committed' || phase === undefined) return 'skipped'
      const obstacle = give(phase === 'trial' ? 'rollBack' : 'hold')
      if (obstacle === undefined) operator.held.add(version)
      return obstacle
    } else if (command.startsWith('peer approve')) {
      const wasApproved = operator.approved.has(version)
      operator.approved.add(version)
      const isAhead = version > peer.state.running
      const obstacle = give(command.endsWith('--now') ? 'goNow' : 'approve')
      if (obstacle !== undefined && !wasApproved) operator.approved.delete(version)
      if (obstacle === undefined && isAhead && operator.refuses(version))
        throw new PromiseBreach(
          'D',
          `peer ${peer.index} accepts an approval of version ${version}, which can have no effect`
        )
      return obstacle
    } else if (command === 'resume') {
      this.author.reverted.delete(version)
      promises.resumed(version)
      world.sign(peer, { fact: 'resume', version, order: `order ${world.documents.length}` })
    } else if (command === 'network resolve')
      world.sign(peer, { fact: 'decided', version, keep: world.log[version - 1]!.descriptorHash })
    else {
      this.author.reverted.delete(version)
      world.sign(peer, { fact: 'halt', version, unload: command.endsWith('--unload'), reason: 'it is bad' })
    }
    return undefined
  }

  /** Advances simulated time. Crashed peers restart meanwhile. */
  #pass(durationMs: number, until: () => boolean = () => false): void {
    const { world } = this
    const downSince = new Set<SimulatedPeer>()
    world.pass(durationMs, () => {
      for (const peer of world.peers) {
        if (peer.isUp || this.#absent.has(peer)) downSince.delete(peer)
        else if (downSince.delete(peer)) peer.boot()
        else downSince.add(peer)
      }
      return until()
    })
    for (const peer of world.peers) this.promises.checkStatus(peer)
    for (const peer of world.peers) this.promises.checkWaits(peer)
  }

  #bringBack(peer: SimulatedPeer): void {
    if (this.#absent.delete(peer) && !peer.isUp) peer.boot()
    this.world.move([peer], 0)
  }

  /** Waits until all peers have reached their newest version, or until no peer has made progress for a long time. */
  #settle(isEnough: () => boolean = () => false): void {
    const { peers, simulation } = this.world
    const seen = new Set<string>()
    let changedMs = simulation.nowMs
    this.#pass(24 * 60 * minuteMs, () => {
      const { size } = seen
      for (const { index, announced } of peers)
        for (const each of [...(announced?.versions ?? []), ...(announced?.updates?.versions ?? [])])
          seen.add(`${index} ${each.version} ${each.phase}`)
      if (seen.size > size) changedMs = simulation.nowMs
      const quietMs = simulation.nowMs - changedMs
      return (
        quietMs > standstillMs ||
        (quietMs > minuteMs &&
          quietMs % minuteMs === 0 &&
          (isEnough() || peers.every(peer => this.#absent.has(peer) || this.#hasArrived(peer))))
      )
    })
  }

  #hasArrived(peer: SimulatedPeer): boolean {
    const { log, badUpdates } = this.world
    const { config, halted } = peer.state
    const update = log.findLast(({ version, descriptor }) => descriptor.instar && !findSupersedingVersion(log, version))
    const release = update?.descriptor.instar?.release ?? '0.5.0'
    const isWanted = config.updates !== undefined && !badUpdates.has(release) && !halted.has(update?.version ?? 0)
    const isUpdated =
      !isWanted || (satisfiesInstarRequirement(`>=${release}`, config.instar) && peer.disk.launch?.trial === undefined)
    const { channel } = this.promises.operators[peer.index]!
    const newest = newestVersionInChannel(log, channel) ?? 1
    const waits =
      lacksUpgradePathInChannel(log, { channel, running: peer.state.running }) &&
      peer.announced?.floor === peer.state.running
    const hasJoinedThere = peer.state.joinedAt === newest && peer.state.host.status === 'up'
    return isUpdated && (newest === 1 || waits || hasJoinedThere || peer.isCommittedAt(newest))
  }

  /** Checks promise G: on healthy machines, good releases reach all peers without manual action. */
  #expectNoPerson(): void {
    this.#settle()
    for (const peer of this.world.peers) {
      // Ignore `passedBy`: a peer that has changed its channel may have to wait for a release of that channel.
      const problem = this.promises.problems(peer).find(each => each.code !== 'passedBy')?.text
      if (!this.#hasArrived(peer) || problem !== undefined)
        throw new PromiseBreach('G', `peer ${peer.index} needs a person: ${problem}`)
    }
  }

  /**
   * Checks promise C: at a standstill, each peer waits for a person's decision or for other peers, or reports a problem. `instar release`
   * must also name that problem instead of waiting for ever.
   */
  #checkWaits(): void {
    const { world, promises } = this
    for (const peer of world.peers) if (this.author.canWorkAt(peer)) promises.checkEnding(peer)
    const waiting = world.peers.filter(peer => {
      const { log, running, lineage } = peer.state
      // A newcomer that cannot reach any member knows no version, so it waits for none.
      if (lineage === undefined && log.length === 0) return false
      const { channel } = promises.operators[peer.index]!
      const floor = peer.announced?.floor ?? Infinity
      if (!peer.isUp || !lacksUpgradePathInChannel(log, { channel, running }))
        return peer.isUp && floor < (newestVersionInChannel(log, channel) ?? 0)
      if (promises.status(peer).channelWait === undefined)
        throw new PromiseBreach('C', `peer ${peer.index} does not say that it waits for its channel`)
      return false
    })
    const troubled = waiting.filter(peer => !this.#waitsByChoice(peer) && !this.#waitsForPeers(peer))
    for (const peer of troubled) {
      const { problemRecords: problems, versions, floor } = promises.status(peer)
      const { version, phase, reason } =
        versions.find(each => each.version > floor && each.phase !== 'superseded') ?? versions.at(-1)!
      if (!problems.some(each => each.version !== undefined || ['hostDown', 'alone', 'diverged'].includes(each.code)))
        throw new PromiseBreach(
          'C',
          `version ${version} is ${describePhase(phase)} at peer ${peer.index} without a problem: ${reason}`
        )
      if (peer.state.forked.size > 0 && !problems.some(each => each.code === 'forked'))
        throw new PromiseBreach('F', `peer ${peer.index} does not name the fork`)
      const isFollowed =
        this.author.canWorkAt(peer) &&
        findInstarUpdate(world.log, world.log.length) === undefined &&
        takesPartInRollOut(world.log, { ...peer.state.lineage, running: peer.state.running }, world.log.length)
      const status = promises.status(peer)
      // `instar release` does not wait for a peer whose operator has been asked for consent.
      const isAsked = listAllMembers(status).some(
        at => at.peer === peer.id && isAwaitingOperatorApproval(world.log, at, world.log.length)
      )
      if (isFollowed && !isAsked && findRollOutBlocker(world.log, status) === undefined)
        throw new PromiseBreach('C', `release waits for ever for peer ${peer.index}: ${reason}`)
    }
  }

  #nextOf(peer: SimulatedPeer) {
    const { announced } = peer
    return announced?.versions.find(
      ({ version }) => version > announced.floor && !isOffUpgradePath(stateOf(peer), version)
    )
  }

  #waitsByChoice(peer: SimulatedPeer): boolean {
    const { version = 0 } = this.#nextOf(peer) ?? {}
    const operator = this.promises.operators[peer.index]!
    const { classes = [], reverts } = peer.state.log[version - 1]?.descriptor ?? {}
    const asks = reverts === 'snapshot' || classes.some(each => each.schedule.strategy.type === 'manual')
    return operator.refuses(version) || (asks && !operator.approved.has(version))
  }

  /** Whether the peer waits for other peers. The schedule's deadline ends such a wait, so it is not a problem. */
  #waitsForPeers(peer: SimulatedPeer): boolean {
    const { walk, versions } = peer.state
    // A multi-version upgrade waits for the schedule of each of its versions.
    const steps = [...versions.values()].filter(({ version }) => walk && version > walk.from && version <= walk.to)
    return this.#nextOf(peer)?.wait?.kind === 'peers' || steps.some(each => each.schedule?.kind === 'peers')
  }

  /** Ends all faults. The operators remove their holds and version limits, and turn `ask` off. */
  #heal(): void {
    const { world, promises } = this
    this.#say('The faults end.')
    for (const peer of world.peers) {
      peer.killAt = undefined
      Object.assign(world.machineOf(peer), { trouble: undefined, isIdle: false })
      this.#bringBack(peer)
    }
    this.#pass(minuteMs)
    for (const peer of world.peers) {
      const { holdsAll, held, highest, asks } = promises.operators[peer.index]!
      if (asks) this.#order(peer, 'peer policy ask off', undefined)
      if (highest !== Infinity) this.#order(peer, 'peer policy highest-version', undefined)
      for (const version of [...(holdsAll ? [undefined] : []), ...held]) this.#order(peer, 'resume --local', version)
    }
    this.#pass(minuteMs)
  }

  /**
   * Checks promise B: the author releases good code. The author and the operators then follow the advice of `release` and of the status,
   * until all peers run that code.
   */
  async #repair(): Promise<void> {
    const { world, author, promises } = this
    const peer = world.peers[this.#scenario.seed % world.peers.length]!
    const tried = new Set<string>()
    let advice: ExtraReleaseOptions | undefined = {}
    for (let round = 0; round < 8; round++) {
      this.#pass(10 * minuteMs, () => author.canWorkAt(peer))
      for (const version of peer.state.forked) this.#order(peer, 'network resolve', version)
      if (advice !== undefined) {
        this.#say(`peer ${peer.index}: release of good code ${JSON.stringify(advice).replaceAll('"', '')}`)
        const error = await author.release(peer, { channel: 'all' }, advice)
        if (error !== undefined)
          throw new PromiseBreach('B', `release refuses good code, and names no option that helps: ${error}`)
      }
      const { log } = world
      const ending = () => (peer.isUp ? findRollOutBlocker(log, promises.status(peer)) : undefined)
      this.#settle(() => ending() !== undefined)
      const behind = world.peers.filter(each => !each.isCommittedAt(log.length))
      if (behind.length === 0) return
      this.#checkWaits()
      const obstacle = ending()
      const words = obstacle === undefined ? '' : `${obstacle.error}. ${obstacle.next}`
      this.#say(`  ${words || 'release still waits'}`)
      advice = this.#follow(obstacle, behind, tried)
    }
    throw new PromiseBreach('B', 'the advice does not bring all peers to a good release')
  }

  /**
   * Runs the commands that the final error of `release` or the status of these peers suggests. If all of them were already tried, returns
   * the options for a further release.
   */
  #follow(
    ending: RollOutBlocker | undefined,
    behind: readonly SimulatedPeer[],
    tried: Set<string>
  ): ExtraReleaseOptions | undefined {
    const { size } = tried
    const live = behind.filter(each => each.isUp)
    for (const peer of live) {
      const { version: next = 0, phase } = this.#nextOf(peer) ?? {}
      const approvals = this.promises
        .status(peer)
        .versions.filter(each => each.approval)
        .map(({ version }): Remedy => ({ command: `instar peer approve ${version}`, order: 'approve', version }))
      const offered = [
        ...this.#remediesAt(peer),
        ...approvals,
        ...((ending?.peer === peer.id && ending.remedies) || [])
      ]
      const [remedy] = [`peer approve ${next}`, `peer approve ${this.world.log.length}`, `resume --local ${next}`]
        .flatMap(command => offered.filter(each => each.command === `instar ${command}`))
        .filter(each => !tried.has(`${peer.index} ${each.command}`))
      // A person approves a version that waits, but does not keep one whose trial looks bad.
      if (remedy === undefined || phase === 'trial') continue
      tried.add(`${peer.index} ${remedy.command}`)
      this.#take(peer, remedy)
    }
    if (tried.size > size) return undefined
    const problems = live.flatMap(each => this.promises.problems(each))
    // Match the text for a failed step, because it is the output of the author's own program.
    const hasAllFiles = problems.some(
      ({ code, text }) => code === 'steps' || code === 'refused' || text.includes('a step fails')
    )
    if (ending !== undefined) return { ...optionsFromRemedies(ending), hasAllFiles }
    const missed = problems.filter(each => each.code === 'passedBy')
    if (missed.length > 0) return missed.map(optionsFromRemedies).reduce(mergeReleaseOptions)
    this.#say('A week passes.')
    this.world.simulation.wallJumpMs += 8 * 1440 * minuteMs
    return undefined
  }

  #say(line: string): void {
    this.transcript.push(line)
  }
}

/** Returns the release options, such as `--supersedes`, from the first remedy that suggests a further release. */
function optionsFromRemedies({
  remedies = []
}: {
  readonly remedies?: readonly Remedy[] | undefined
}): ExtraReleaseOptions {
  const { supersedes, reads, from } = remedies.find(each => each.supersedes ?? each.from) ?? {}
  return {
    ...(supersedes && { supersedes }),
    ...(reads && { reads: [reads] }),
    ...(from && { from: [{ version: from, ...(from === supersedes && { entry: '<module>' }) }] })
  }
}

import { rm } from 'node:fs/promises'
import { CallError, isImplementationError, messageOf, type CallErrorCode } from '@instar/formats'
import { noteProgress } from '@instar/sandbox/confinement'
import type { Contract, StubOf } from '@instar/simulator-runtime'
import {
  areSameContracts,
  computeContractRevisions,
  createContractStub,
  createSeededRandom
} from '@instar/simulator-runtime/internal'
import {
  createTestNetwork,
  TestBrowser,
  type NodeCall,
  type TestNetwork,
  type TestNodeInit
} from '@instar/simulator-runtime/testing'
import { CoverageRecorder } from '../coverage/coverage-recorder.js'
import { ViolationError, type CheckViolation } from '../violation.js'
import { reportErrorsAsViolations } from '../history/object-under-test.js'
import type { HistoryResult } from '../history/result.js'
import { describeLifecycleEvent, type LifecycleEvent, VersionLifecycle } from '../history/steps.js'
import { isCausedByChangedUniqueIndex } from '../history/unique-indexes.js'
import type { ClientCall, NetworkClient, NetworkHistory, NetworkSpecification } from '../network-specification.js'
import { formatValueShort } from '../plain-values.js'
import { pickRandom } from '../random.js'
import { formatCheckedCall } from '../reference/calls.js'
import {
  contractOfVersion,
  findReverseTransformDefinition,
  haveSameContractTypes,
  type VersionDefinitions,
  type VersionsUnderTest
} from '../versions.js'
import { type NetworkEvent, type NetworkScenario, type NetworkStep, versionIntroductionEvent } from './scenario.js'
import { atRestCallerName, formatNetworkTranscript, type NetworkTranscriptLine } from './network-transcript.js'

export interface RunNetworkHistoryInit {
  readonly lineage: VersionsUnderTest
  readonly specification: NetworkSpecification
  readonly scenario: NetworkScenario
  /** A folder for the nodes, which is removed at the end. */
  readonly directory: string
}

export interface NetworkHistoryResult extends Pick<HistoryResult, 'calls' | 'events' | 'coverage'> {
  readonly failure: (CheckViolation & { readonly transcript: string }) | undefined
  /** The scenario without the steps after a failure. */
  readonly ran: NetworkScenario
}

/**
 * Runs one generated test on a network of several nodes, and verifies it with the author's functions `answers` and `atRest`. The test also
 * fails if a call between nodes breaks a contract (R6).
 */
export async function runNetworkHistory(run: RunNetworkHistoryInit): Promise<NetworkHistoryResult> {
  try {
    return await new NetworkRunner(run).run()
  } finally {
    await rm(run.directory, { recursive: true, force: true })
  }
}

const clientNames = ['kim', 'lou', 'max']
const defaultRestMs = 15_000
/**
 * How long the check waits for queued calls to arrive before it calls `atRest`. The delay between two attempts to deliver a queued call is
 * up to 30 seconds.
 */
const queueWaitSecondsMax = 60

interface RecordedClientCall {
  readonly call: ClientCall & { readonly disturbed: Set<string> }
  readonly node: CheckedNode
  readonly version: number
}

class NetworkRunner {
  readonly #run: RunNetworkHistoryInit
  readonly #coverage: CoverageRecorder
  readonly #history: NetworkHistory
  readonly #nodes = new Map<string, CheckedNode>()
  readonly #removed: Array<{ readonly node: CheckedNode; readonly atMs: number }> = []
  readonly #clientCalls: RecordedClientCall[] = []
  #progressAtMs: number | undefined
  /** The cookies of each client at each node. */
  readonly #browsers = new Map<string, TestBrowser>()
  readonly #actions: Array<Promise<unknown>> = []
  readonly #lines: NetworkTranscriptLine[] = []
  readonly #counts = { calls: 0, events: 0 }
  #openNetwork: TestNetwork | undefined
  #failure: NetworkHistoryResult['failure']

  constructor(run: RunNetworkHistoryInit) {
    this.#run = run
    this.#coverage = new CoverageRecorder(run.lineage)
    this.#history = {
      clockSkewMs: Math.max(0, ...Object.values(run.scenario.clocksAheadMs)),
      calls: (contract, method) =>
        this.#clientCalls
          .filter(({ call, node, version }) => call.method === method && node.versionsWith(contract).includes(version))
          .map(({ call }) => call as never),
      lastRanMs: contract =>
        Math.max(
          ...[...this.#nodes.values()].map(node => node.lastRanMs(contract, this.#network.nowMs)),
          ...this.#removed.map(({ node, atMs }) => node.lastRanMs(contract, atMs))
        )
    }
  }

  async run(): Promise<NetworkHistoryResult> {
    const { scenario } = this.#run
    const steps: NetworkStep[] = []
    try {
      await reportErrorsAsViolations(async () => {
        await this.#start()
        for (const step of scenario.steps) {
          steps.push(step)
          noteProgress()
          await this.#network.run(step.pauseMs)
          if (this.#failure !== undefined) return
          this.#network.reseed(step.seed)
          if (step.kind === 'action') this.#actions.push(this.#runAction(step))
          else await this.#applyEvent(step)
        }
        await this.#settleAndVerify()
      })
    } catch (error) {
      if (!(error instanceof ViolationError)) throw error
      if (!isCausedByChangedUniqueIndex(this.#run.lineage, error.flaw)) this.#fail(error.flaw, this.#lines.at(-1))
    }
    const result = { ...this.#counts, failure: this.#failure, coverage: this.#coverage.coverage }
    await this.#openNetwork?.close()
    return { ...result, ran: { ...scenario, steps } }
  }

  get #network(): TestNetwork {
    return this.#openNetwork as TestNetwork
  }

  /** The nodes that run the checked class. */
  get #checkedNodes(): readonly CheckedNode[] {
    return [...this.#nodes.values()].filter(node => node.versions === this.#run.lineage.versions)
  }

  async #start(): Promise<void> {
    const { specification, scenario, directory } = this.#run
    const names = [...specification.nodes, ...Object.keys(specification.others ?? {})]
    const nodes = Object.fromEntries(names.map(name => [name, this.#addNode(name)]))
    this.#openNetwork = await createTestNetwork({ nodes, directory, onCall: call => this.#onNodeCall(call) })
    this.#network.slowShare = scenario.slowShare
    const ahead = this.#checkedNodes.filter(
      node => scenario.isIntroduced && node.life.canApply(versionIntroductionEvent)
    )
    const also = ahead.length === 0 ? '' : `, and serve version ${scenario.start + 1} too`
    this.#addTranscriptLine(`${specification.nodes.join(', ')} run version ${scenario.start}${also}`)
    for (const [name, ms] of Object.entries(scenario.clocksAheadMs))
      if (ms > 0) this.#addTranscriptLine(`the clock of ${name} is ${ms} ms ahead`)
    for (const node of ahead) await node.switch(versionIntroductionEvent, this.#network)
  }

  #addNode(name: string): TestNodeInit {
    const { lineage, specification, scenario } = this.#run
    const other = specification.others?.[name]
    const known = new Map<Contract, number>()
    for (const [version, { from, to }] of lineage.specifications) known.set(from, version - 1).set(to, version)
    const node = other
      ? new CheckedNode(name, other, 1)
      : new CheckedNode(name, lineage.versions, scenario.start, known)
    this.#nodes.set(name, node)
    return {
      versions: node.versions,
      start: node.life.current,
      lowest: node.life.low,
      clockAheadMs: scenario.clocksAheadMs[name] ?? 0,
      overrides: {
        onSimulationFailed: ({ cause, kind }) => {
          if (kind !== 'opaque' && kind !== 'earlier') this.#fail({ kind: 'simulation', text: `at ${name}, ${cause}` })
        },
        // Watch for errors at the sending node too. The sender refuses some calls locally, such as a call that its class has not declared,
        // and the author's code may swallow the error.
        onCallEnded: ({ peer, method, outcome }) => {
          this.#noteProgress()
          if (outcome !== 'ok' && isBug(outcome))
            this.#fail({ kind: 'type', text: `the call of ${method} from ${name} to ${peer} failed with ${outcome}` })
        }
      }
    }
  }

  /** Calls count as progress only while the virtual clock advances. Otherwise an endless chain of calls would never count as a hang. */
  #noteProgress(): void {
    const nowMs = this.#openNetwork?.nowMs
    if (nowMs !== this.#progressAtMs) noteProgress()
    this.#progressAtMs = nowMs
  }

  async #applyEvent(event: Exclude<NetworkEvent, { kind: 'action' }>): Promise<void> {
    if (event.kind === 'rest') return this.#settleAndVerify()
    const { kind, node: name } = event
    const [network, node] = [this.#network, this.#nodes.get(name)]
    const note = (what: string, disturbed = [name]): void => {
      this.#counts.events++
      this.#markDisturbed(disturbed)
      this.#addTranscriptLine(what)
    }
    if (kind === 'join') {
      note(`${name} joins with version ${this.#run.scenario.start}`, [...this.#nodes.keys()])
      return network.join(name, this.#addNode(name))
    }
    if (node === undefined) return
    if (event.kind === 'switch' && node.isUp && node.life.canApply(event.step)) {
      const switched = node.switch(event.step, network)
      note(`${name}: ${describeLifecycleEvent(event.step, node.life)}`)
      await switched
    } else if (kind === (node.isUp ? 'crash' : 'restart')) {
      node.isUp = !node.isUp
      note(`${name} ${node.isUp ? 'starts again' : 'crashes'}`)
      await (node.isUp ? network.restart(name) : network.crash(name))
    } else if (kind === (node.isConnected ? 'disconnect' : 'reconnect')) {
      node.isConnected = !node.isConnected
      note(`${name} is ${node.isConnected ? 'connected again' : 'cut off from the other nodes'}`)
      network.setConnected(name, node.isConnected)
    } else if (kind === 'remove' && this.#checkedNodes.length > 1) {
      await this.#settleAndVerify()
      note(`${name} is removed for good`)
      this.#nodes.delete(name)
      this.#removed.push({ node, atMs: network.nowMs })
      await network.remove(name)
    }
  }

  /**
   * Ends all injected faults, waits for running work, and then calls the author's final check, `atRest`. The nodes are not upgraded first,
   * so they may still run different versions.
   */
  async #settleAndVerify(): Promise<void> {
    const { specification, scenario } = this.#run
    const network = this.#network
    await network.until(Promise.all(this.#actions))
    if (this.#failure !== undefined) return
    network.slowShare = 0
    const highest = Math.max(...this.#checkedNodes.map(({ life }) => life.high))
    for (const node of this.#nodes.keys())
      for (const kind of ['restart', 'reconnect'] as const) await this.#applyEvent({ kind, node })
    for (const { name, life } of this.#checkedNodes)
      while (life.high < highest && life.canApply(versionIntroductionEvent))
        await this.#applyEvent({ kind: 'switch', node: name, step: versionIntroductionEvent })
    await this.#awaitQueues()
    await network.run(specification.restMs ?? defaultRestMs)
    // A queued call can be stuck, waiting for a version that its receiver does not serve yet. The network is then not at rest, so `atRest`
    // is skipped.
    const isAtRest = await this.#awaitQueues()
    this.#coverage.recordNetworkPart('atRest', isAtRest)
    if (isAtRest) await network.until(this.#verifyAtRest())
    network.slowShare = scenario.slowShare
  }

  async #awaitQueues(): Promise<boolean> {
    for (let i = 0; i < queueWaitSecondsMax && this.#network.queuedCalls > 0; i++) await this.#network.run(1000)
    return this.#network.queuedCalls === 0
  }

  async #verifyAtRest(): Promise<void> {
    const line = this.#addTranscriptLine('the network is at rest')
    const nodes = this.#checkedNodes.map(node => ({
      name: node.name,
      serves: (contract: Contract) => node.versionFor(contract) !== undefined,
      at: <C extends Contract>(contract: C) => this.#createStub(node, contract, { name: atRestCallerName, action: 0 })
    }))
    const { atRest = () => true as const } = this.#run.specification
    const length = this.#lines.length
    try {
      const verdict = await atRest(nodes, this.#history)
      // Remove from the transcript the calls that `atRest` made, because the result of `atRest` already describes the problem.
      this.#lines.length = length
      if (verdict !== true) this.#fail({ kind: 'rest', text: verdict }, line)
    } catch (error) {
      this.#fail({
        kind: error instanceof CallError ? 'rest' : 'specification',
        text: `atRest threw: ${messageOf(error)}`
      })
    }
  }

  async #runAction({ name, number, seed }: Extract<NetworkStep, { kind: 'action' }>): Promise<void> {
    const random = createSeededRandom(seed)
    const client: NetworkClient = {
      name: pickRandom(clientNames, random),
      action: number,
      nodes: this.#checkedNodes.map(node => node.name),
      pick: items => pickRandom(items, random),
      at: (contract, wanted) => {
        // Draw a random rank for every node, even for a node that is down. The check simplifies a failed test by removing steps, and
        // removing the crash of one node must not change the ranks of the others.
        const rank = createSeededRandom(random())
        const ranked = [...this.#nodes.values()].map(node => ({ node, rank: rank() })).sort((a, b) => a.rank - b.rank)
        const found = ranked.find(
          ({ node }) => node.isUp && node.name === (wanted ?? node.name) && node.versionFor(contract) !== undefined
        )
        if (found === undefined) throw new CallError('Unreachable', { message: `no node serves ${contract.name}` })
        return this.#createStub(found.node, contract, client)
      }
    }
    this.#coverage.recordNetworkPart(`the action ${name}`, false)
    try {
      await this.#run.specification.actions[name]?.(client)
      this.#coverage.recordNetworkPart(`the action ${name}`, true)
    } catch (error) {
      if (!(error instanceof CallError))
        this.#fail({ kind: 'specification', text: `the action ${name} threw: ${messageOf(error)}` })
    }
  }

  #createStub<C extends Contract>(
    node: CheckedNode,
    contract: C,
    client: Pick<NetworkClient, 'name' | 'action'>
  ): StubOf<C> {
    const version = node.versionFor(contract)
    if (version === undefined)
      throw new TypeError(`${node.name} does not serve this contract of ${contract.name}. Ask serves() first`)
    return createContractStub(contract, (method, args) => {
      const { nowMs: startMs, agreesOnMembers } = this.#network
      const unavailable = [...this.#nodes.values()].filter(each => !agreesOnMembers || !each.isUp || !each.isConnected)
      const disturbed = new Set(unavailable.map(each => each.name))
      const begun = { startMs, endMs: Infinity, outcome: 'unknown', disturbed } as const
      const call = { ...begun, action: client.action, node: node.name, method, args }
      return this.#call({ node, version, call }, client.name)
    })
  }

  async #call(made: RecordedClientCall, caller: string): Promise<unknown> {
    const { call, version } = made
    const description = `${caller} calls ${call.node}: ${formatCheckedCall({ ...call, version })}`
    const line = this.#addTranscriptLine(description)
    const end = (response: string, ended: Pick<ClientCall, 'outcome' | 'result'>): void => {
      Object.assign(call, ended, { endMs: this.#network.nowMs })
      line.what = `${description} = ${response}, after ${call.endMs - call.startMs} ms`
    }
    const browser = this.#browsers.get(`${caller} ${call.node}`) ?? new TestBrowser()
    this.#browsers.set(`${caller} ${call.node}`, browser)
    this.#clientCalls.push(made)
    this.#counts.calls++
    try {
      const result = await this.#network.begin(call.node, version, call.method, call.args, caller, browser)
      end(formatValueShort(result), { outcome: 'ok', result })
      this.#recordSuccess(call.node, version, call.method)
      return structuredClone(result)
    } catch (error) {
      if (!(error instanceof CallError)) throw error
      const { message, executed } = error.detail
      end(`${error.code} (${message})`, { outcome: executed === 'no' ? 'refused' : 'unknown' })
      if (isBug(error.code))
        this.#fail({ kind: error.code === 'InvalidInput' ? 'specification' : 'type', text: message }, line)
      throw error
    } finally {
      this.#verifyClientCall(call, line)
    }
  }

  #verifyClientCall(call: ClientCall, line: NetworkTranscriptLine): void {
    const { answers = () => true as const } = this.#run.specification
    try {
      const verdict = answers(call, this.#history)
      if (verdict !== true) this.#fail({ kind: 'answer', text: verdict }, line)
    } catch (error) {
      this.#fail({ kind: 'specification', text: `answers threw: ${messageOf(error)}` }, line)
    }
  }

  #onNodeCall(call: NodeCall): void {
    const { to, error } = call
    const line = this.#addTranscriptLine(call)
    this.#counts.calls++
    if (error === undefined) this.#recordSuccess(to, call.version, call.method)
    else if (isBug(error.code)) this.#fail({ kind: 'type', text: `at ${to}, ${error.detail.message}` }, line)
    else if (error.code === 'NotYet' || error.code === 'Retired') this.#markDisturbed([to])
  }

  #recordSuccess(node: string, version: number, method: string): void {
    if (this.#nodes.get(node)?.versions === this.#run.lineage.versions)
      this.#coverage.recordNetworkCall({ version, method })
  }

  #markDisturbed(names: readonly string[]): void {
    for (const { call } of this.#clientCalls)
      if (call.endMs === Infinity) for (const name of names) call.disturbed.add(name)
  }

  #addTranscriptLine(what: NetworkTranscriptLine['what']): NetworkTranscriptLine {
    const line = { atMs: this.#network.nowMs, what }
    this.#lines.push(line)
    return line
  }

  /** Records the first violation, with the transcript up to this moment. */
  #fail(violation: CheckViolation, line?: NetworkTranscriptLine): void {
    this.#failure ??= { ...violation, transcript: formatNetworkTranscript(this.#lines, line, violation) }
  }
}

/** Whether an error code indicates a bug in the checked code, which no network fault can explain. */
function isBug(code: CallErrorCode): boolean {
  return code === 'TooManyHops' || (isImplementationError(code) && code !== 'Disallowed')
}

/** The check's record of one node: its versions, and whether it is up and connected. */
class CheckedNode {
  readonly life: VersionLifecycle
  isUp = true
  isConnected = true
  /** For each version, the time at which the node stopped running it. */
  readonly #stoppedAtMs = new Map<number, number>()
  readonly #versionsByContract = new Map<Contract, readonly number[]>()

  /**
   * @param known the version of each contract object, if known. Other contract objects are matched to a version by comparing their methods.
   *   They cannot be compared by identity, because each bundle has its own copies of the contracts.
   */
  constructor(
    readonly name: string,
    readonly versions: VersionDefinitions,
    start: number,
    readonly known: ReadonlyMap<Contract, number> = new Map()
  ) {
    this.life = new VersionLifecycle({ versions }, start)
  }

  /** Returns the newest served version that has the given contract. */
  versionFor(contract: Contract): number | undefined {
    return this.versionsWith(contract).findLast(version => this.life.serves(version))
  }

  versionsWith(contract: Contract): readonly number[] {
    const found = this.#versionsByContract.get(contract) ?? this.#findVersions(contract)
    this.#versionsByContract.set(contract, found)
    return found
  }

  lastRanMs(contract: Contract, nowMs: number): number {
    const timeOf = (version: number) =>
      version === this.life.current ? nowMs : (this.#stoppedAtMs.get(version) ?? -Infinity)
    return Math.max(...this.versionsWith(contract).map(timeOf))
  }

  /**
   * Applies an event, such as an upgrade, to the node. The node's version lifecycle, `life`, must allow the event. `life` is updated
   * synchronously, before the returned promise settles.
   */
  switch(step: LifecycleEvent, network: TestNetwork): Promise<void> {
    const { life } = this
    const { low, current } = life
    this.#stoppedAtMs.set(current, network.nowMs)
    life.apply(step)
    return network.change(this.name, async object => {
      if (life.low > low) await object.retire(life.low - 1)
      if (step.event === 'introduce') return object.introduce(life.high)
      if (step.event === 'upgrade') return object.upgrade(life.current)
      if (step.event === 'commit') return object.commit()
      return object.rollBack(life.current, findReverseTransformDefinition(this.versions[current - 1]) && 'transform')
    })
  }

  #findVersions(contract: Contract): readonly number[] {
    const revisions = computeContractRevisions(this.versions)
    const all = revisions.map((_, i) => i + 1)
    const exact = this.known.get(contract) ?? all.find(version => contractOfVersion(this, version) === contract)
    if (exact !== undefined) return all.filter(version => revisions[version - 1] === revisions[exact - 1])
    const alike = all.filter(version => areSameContracts(contractOfVersion(this, version), contract))
    // Among the versions with the same methods, prefer those whose types also match. The versions before and after a derived upgrade often
    // have the same methods, and differ only in their types.
    const same = alike.filter(version => haveSameContractTypes(contractOfVersion(this, version), contract))
    return same.length > 0 ? same : alike
  }
}

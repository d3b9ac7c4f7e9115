import { rm } from 'node:fs/promises'
import { CallError, dependsOnCode, messageOf, type CallErrorCode } from '@instar/core'
import type { Contract, StubOf } from '@instar/simulator-runtime'
import { areSameContracts, createStub, revisionsOf, seededRandom } from '@instar/simulator-runtime/internal'
import {
  createTestNetwork,
  TestBrowser,
  type NodeCall,
  type TestNetwork,
  type TestNodeInit
} from '@instar/simulator-runtime/testing'
import { CoverageRecorder } from '../coverage/coverage-recorder.js'
import { Flawed, type Flaw } from '../flaw.js'
import { explained } from '../history/checked-object.js'
import type { HistoryResult } from '../history/result.js'
import { eventWords, Life, type LifeEvent } from '../history/steps.js'
import type { ClientCall, NetworkClient, NetworkHistory, NetworkSpecification } from '../network-specification.js'
import { show } from '../plain-values.js'
import { pick } from '../random.js'
import { nameOf } from '../reference/calls.js'
import { contractOf, haveSameTypes, reverseOf, type Lineage, type Versions } from '../versions.js'
import { introduce, type NetworkEvent, type NetworkStep, type Scenario } from './scenario.js'
import { restCaller, storyOf, type StoryLine } from './story.js'

export interface NetworkRun {
  readonly lineage: Lineage
  readonly specification: NetworkSpecification
  readonly scenario: Scenario
  /** A folder for the nodes, which is removed at the end. */
  readonly directory: string
}

export interface NetworkResult extends Pick<HistoryResult, 'calls' | 'events' | 'coverage'> {
  readonly failure: (Flaw & { readonly transcript: string }) | undefined
  /** The scenario without the steps after a failure. */
  readonly ran: Scenario
}

/**
 * Runs one history on a network of several nodes, and verifies the author's properties `answers` and `atRest`. It also fails if a call
 * between nodes breaks a contract (R6).
 */
export async function runNetwork(run: NetworkRun): Promise<NetworkResult> {
  try {
    return await new Runner(run).run()
  } finally {
    await rm(run.directory, { recursive: true, force: true })
  }
}

const clientNames = ['kim', 'lou', 'max']
const defaultRestMs = 15_000
/** How long the check waits for queued calls to arrive before `atRest`. The outbox's retry delay is up to 30 seconds. */
const queueSecondsMax = 60

interface Made {
  readonly call: ClientCall & { readonly disturbed: Set<string> }
  readonly node: CheckedNode
  readonly version: number
}

class Runner {
  readonly #run: NetworkRun
  readonly #coverage: CoverageRecorder
  readonly #history: NetworkHistory
  readonly #nodes = new Map<string, CheckedNode>()
  readonly #removed: Array<{ readonly node: CheckedNode; readonly atMs: number }> = []
  readonly #made: Made[] = []
  /** The cookies of each client at each node. */
  readonly #browsers = new Map<string, TestBrowser>()
  readonly #actions: Array<Promise<unknown>> = []
  readonly #lines: StoryLine[] = []
  readonly #counts = { calls: 0, events: 0 }
  #opened: TestNetwork | undefined
  #failure: NetworkResult['failure']

  constructor(run: NetworkRun) {
    this.#run = run
    this.#coverage = new CoverageRecorder(run.lineage)
    this.#history = {
      clockSkewMs: Math.max(0, ...Object.values(run.scenario.clocksAheadMs)),
      calls: (contract, method) =>
        this.#made
          .filter(({ call, node, version }) => call.method === method && node.versionsWith(contract).includes(version))
          .map(({ call }) => call as never),
      lastRanMs: contract =>
        Math.max(
          ...[...this.#nodes.values()].map(node => node.lastRanMs(contract, this.#network.nowMs)),
          ...this.#removed.map(({ node, atMs }) => node.lastRanMs(contract, atMs))
        )
    }
  }

  async run(): Promise<NetworkResult> {
    const { scenario } = this.#run
    const steps: NetworkStep[] = []
    try {
      await explained(async () => {
        await this.#start()
        for (const step of scenario.steps) {
          steps.push(step)
          await this.#network.run(step.pauseMs)
          if (this.#failure !== undefined) return
          this.#network.reseed(step.seed)
          if (step.kind === 'action') this.#actions.push(this.#act(step))
          else await this.#take(step)
        }
        await this.#rest()
      })
    } catch (error) {
      if (!(error instanceof Flawed)) throw error
      this.#fail(error.flaw, this.#lines.at(-1))
    }
    const result = { ...this.#counts, failure: this.#failure, coverage: this.#coverage.coverage }
    await this.#opened?.close()
    return { ...result, ran: { ...scenario, steps } }
  }

  get #network(): TestNetwork {
    return this.#opened as TestNetwork
  }

  /** The nodes that run the checked class. */
  get #checked(): readonly CheckedNode[] {
    return [...this.#nodes.values()].filter(node => node.versions === this.#run.lineage.versions)
  }

  async #start(): Promise<void> {
    const { specification, scenario, directory } = this.#run
    const names = [...specification.nodes, ...Object.keys(specification.others ?? {})]
    const nodes = Object.fromEntries(names.map(name => [name, this.#addNode(name)]))
    this.#opened = await createTestNetwork({ nodes, directory, onCall: call => this.#onNodeCall(call) })
    this.#network.slowShare = scenario.slowShare
    const ahead = this.#checked.filter(node => scenario.isIntroduced && node.life.allows(introduce))
    const also = ahead.length === 0 ? '' : `, and serve version ${scenario.start + 1} too`
    this.#note(`${specification.nodes.join(', ')} run version ${scenario.start}${also}`)
    for (const [name, ms] of Object.entries(scenario.clocksAheadMs))
      if (ms > 0) this.#note(`the clock of ${name} is ${ms} ms ahead`)
    for (const node of ahead) await node.switch(introduce, this.#network)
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
        // Watch for errors at the sender too. It refuses some calls locally, such as an undeclared one, and the author's code may swallow the error.
        onCallEnded: ({ peer, method, outcome }) => {
          if (outcome !== 'ok' && isBug(outcome))
            this.#fail({ kind: 'type', text: `the call of ${method} from ${name} to ${peer} failed with ${outcome}` })
        }
      }
    }
  }

  async #take(event: Exclude<NetworkEvent, { kind: 'action' }>): Promise<void> {
    if (event.kind === 'rest') return this.#rest()
    const { kind, node: name } = event
    const [network, node] = [this.#network, this.#nodes.get(name)]
    const note = (what: string, disturbed = [name]): void => {
      this.#counts.events++
      this.#disturb(disturbed)
      this.#note(what)
    }
    if (kind === 'join') {
      note(`${name} joins with version ${this.#run.scenario.start}`, [...this.#nodes.keys()])
      return network.join(name, this.#addNode(name))
    }
    if (node === undefined) return
    if (event.kind === 'switch' && node.isUp && node.life.allows(event.step)) {
      const switched = node.switch(event.step, network)
      note(`${name}: ${eventWords(event.step, node.life)}`)
      await switched
    } else if (kind === (node.isUp ? 'crash' : 'restart')) {
      node.isUp = !node.isUp
      note(`${name} ${node.isUp ? 'starts again' : 'crashes'}`)
      await (node.isUp ? network.restart(name) : network.crash(name))
    } else if (kind === (node.isConnected ? 'disconnect' : 'reconnect')) {
      node.isConnected = !node.isConnected
      note(`${name} is ${node.isConnected ? 'connected again' : 'cut off from the other nodes'}`)
      network.setConnected(name, node.isConnected)
    } else if (kind === 'remove' && this.#checked.length > 1) {
      await this.#rest()
      note(`${name} is removed for good`)
      this.#nodes.delete(name)
      this.#removed.push({ node, atMs: network.nowMs })
      await network.remove(name)
    }
  }

  /** Ends all faults, waits for running work, and then calls `atRest`. The nodes are not upgraded, so they may still run different versions. */
  async #rest(): Promise<void> {
    const { specification, scenario } = this.#run
    const network = this.#network
    await network.until(Promise.all(this.#actions))
    if (this.#failure !== undefined) return
    network.slowShare = 0
    const highest = Math.max(...this.#checked.map(({ life }) => life.high))
    for (const node of this.#nodes.keys())
      for (const kind of ['restart', 'reconnect'] as const) await this.#take({ kind, node })
    for (const { name, life } of this.#checked)
      while (life.high < highest && life.allows(introduce))
        await this.#take({ kind: 'switch', node: name, step: introduce })
    await this.#awaitQueues()
    await network.run(specification.restMs ?? defaultRestMs)
    // A call can wait for a version that its receiver does not serve yet. Such a network is not at rest.
    const isAtRest = await this.#awaitQueues()
    this.#coverage.reached('atRest', isAtRest)
    if (isAtRest) await network.until(this.#judgeRest())
    network.slowShare = scenario.slowShare
  }

  async #awaitQueues(): Promise<boolean> {
    for (let i = 0; i < queueSecondsMax && this.#network.queuedCalls > 0; i++) await this.#network.run(1000)
    return this.#network.queuedCalls === 0
  }

  async #judgeRest(): Promise<void> {
    const line = this.#note('the network is at rest')
    const nodes = this.#checked.map(node => ({
      name: node.name,
      serves: (contract: Contract) => node.versionFor(contract) !== undefined,
      at: <C extends Contract>(contract: C) => this.#stub(node, contract, { name: restCaller, action: 0 })
    }))
    const { atRest = () => true as const } = this.#run.specification
    const length = this.#lines.length
    try {
      const verdict = await atRest(nodes, this.#history)
      // Remove the calls that `atRest` made from the transcript, because its verdict already describes the problem.
      this.#lines.length = length
      if (verdict !== true) this.#fail({ kind: 'rest', text: verdict }, line)
    } catch (error) {
      this.#fail({
        kind: error instanceof CallError ? 'rest' : 'specification',
        text: `atRest threw: ${messageOf(error)}`
      })
    }
  }

  async #act({ name, number, seed }: Extract<NetworkStep, { kind: 'action' }>): Promise<void> {
    const random = seededRandom(seed)
    const client: NetworkClient = {
      name: pick(clientNames, random),
      action: number,
      nodes: this.#checked.map(node => node.name),
      pick: items => pick(items, random),
      at: (contract, wanted) => {
        // Rank all nodes, so that the choice stays the same if shrinking removes the crash of another node.
        const rank = seededRandom(random())
        const ranked = [...this.#nodes.values()].map(node => ({ node, rank: rank() })).sort((a, b) => a.rank - b.rank)
        const found = ranked.find(
          ({ node }) => node.isUp && node.name === (wanted ?? node.name) && node.versionFor(contract) !== undefined
        )
        if (found === undefined) throw new CallError('Unreachable', { message: `no node serves ${contract.name}` })
        return this.#stub(found.node, contract, client)
      }
    }
    this.#coverage.reached(`the action ${name}`, false)
    try {
      await this.#run.specification.actions[name]?.(client)
      this.#coverage.reached(`the action ${name}`, true)
    } catch (error) {
      if (!(error instanceof CallError))
        this.#fail({ kind: 'specification', text: `the action ${name} threw: ${messageOf(error)}` })
    }
  }

  #stub<C extends Contract>(node: CheckedNode, contract: C, client: Pick<NetworkClient, 'name' | 'action'>): StubOf<C> {
    const version = node.versionFor(contract)
    if (version === undefined)
      throw new TypeError(`${node.name} does not serve this contract of ${contract.name}. Ask serves() first`)
    return createStub(contract, (method, args) => {
      const { nowMs: startMs, agreesOnMembers } = this.#network
      const troubled = [...this.#nodes.values()].filter(each => !agreesOnMembers || !each.isUp || !each.isConnected)
      const disturbed = new Set(troubled.map(each => each.name))
      const begun = { startMs, endMs: Infinity, outcome: 'unknown', disturbed } as const
      const call = { ...begun, action: client.action, node: node.name, method, args }
      return this.#call({ node, version, call }, client.name)
    })
  }

  async #call(made: Made, caller: string): Promise<unknown> {
    const { call, version } = made
    const words = `${caller} calls ${call.node}: ${nameOf({ ...call, version })}`
    const line = this.#note(words)
    const end = (answer: string, ended: Pick<ClientCall, 'outcome' | 'result'>): void => {
      Object.assign(call, ended, { endMs: this.#network.nowMs })
      line.what = `${words} = ${answer}, after ${call.endMs - call.startMs} ms`
    }
    const browser = this.#browsers.get(`${caller} ${call.node}`) ?? new TestBrowser()
    this.#browsers.set(`${caller} ${call.node}`, browser)
    this.#made.push(made)
    this.#counts.calls++
    try {
      const result = await this.#network.begin(call.node, version, call.method, call.args, caller, browser)
      end(show(result), { outcome: 'ok', result })
      this.#succeeded(call.node, version, call.method)
      return structuredClone(result)
    } catch (error) {
      if (!(error instanceof CallError)) throw error
      const { message, executed } = error.detail
      end(`${error.code} (${message})`, { outcome: executed === 'no' ? 'refused' : 'unknown' })
      if (isBug(error.code))
        this.#fail({ kind: error.code === 'InvalidInput' ? 'specification' : 'type', text: message }, line)
      throw error
    } finally {
      this.#judgeAnswer(call, line)
    }
  }

  #judgeAnswer(call: ClientCall, line: StoryLine): void {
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
    const line = this.#note(call)
    this.#counts.calls++
    if (error === undefined) this.#succeeded(to, call.version, call.method)
    else if (isBug(error.code)) this.#fail({ kind: 'type', text: `at ${to}, ${error.detail.message}` }, line)
    else if (error.code === 'NotYet' || error.code === 'Retired') this.#disturb([to])
  }

  #succeeded(node: string, version: number, method: string): void {
    if (this.#nodes.get(node)?.versions === this.#run.lineage.versions) this.#coverage.ranInNetwork({ version, method })
  }

  #disturb(names: readonly string[]): void {
    for (const { call } of this.#made) if (call.endMs === Infinity) for (const name of names) call.disturbed.add(name)
  }

  #note(what: StoryLine['what']): StoryLine {
    const line = { atMs: this.#network.nowMs, what }
    this.#lines.push(line)
    return line
  }

  /** Records the first violation, with the transcript up to this moment. */
  #fail(flaw: Flaw, line?: StoryLine): void {
    this.#failure ??= { ...flaw, transcript: storyOf(this.#lines, line, flaw) }
  }
}

/** Whether an error code indicates a bug in the checked code, which no network fault can explain. */
function isBug(code: CallErrorCode): boolean {
  return code === 'TooManyHops' || (dependsOnCode(code) && code !== 'Disallowed')
}

/** The check's record of one node: its versions, and whether it is up and connected. */
class CheckedNode {
  readonly life: Life
  isUp = true
  isConnected = true
  /** For each version, the time at which the node stopped running it. */
  readonly #leftMs = new Map<number, number>()
  readonly #found = new Map<Contract, readonly number[]>()

  /**
   * @param known maps contracts to their versions, where these are known. Other contracts are recognized by their methods, because each
   *   bundle has its own copies.
   */
  constructor(
    readonly name: string,
    readonly versions: Versions,
    start: number,
    readonly known: ReadonlyMap<Contract, number> = new Map()
  ) {
    this.life = new Life({ versions }, start)
  }

  /** Returns the newest served version that has the given contract. */
  versionFor(contract: Contract): number | undefined {
    return this.versionsWith(contract).findLast(version => this.life.serves(version))
  }

  versionsWith(contract: Contract): readonly number[] {
    const found = this.#found.get(contract) ?? this.#search(contract)
    this.#found.set(contract, found)
    return found
  }

  lastRanMs(contract: Contract, nowMs: number): number {
    const timeOf = (version: number) =>
      version === this.life.current ? nowMs : (this.#leftMs.get(version) ?? -Infinity)
    return Math.max(...this.versionsWith(contract).map(timeOf))
  }

  /** Applies an event, such as an upgrade, that `life` allows. `life` is updated synchronously, before the returned promise settles. */
  switch(step: LifeEvent, network: TestNetwork): Promise<void> {
    const { life } = this
    const { low, current } = life
    this.#leftMs.set(current, network.nowMs)
    life.take(step)
    return network.change(this.name, async object => {
      if (life.low > low) await object.retire(life.low - 1)
      if (step.event === 'introduce') return object.introduce(life.high)
      if (step.event === 'upgrade') return object.upgrade(life.current)
      if (step.event === 'commit') return object.commit()
      return object.rollBack(life.current, reverseOf(this.versions[current - 1]) && 'transform')
    })
  }

  #search(contract: Contract): readonly number[] {
    const revisions = revisionsOf(this.versions)
    const all = revisions.map((_, i) => i + 1)
    const exact = this.known.get(contract) ?? all.find(version => contractOf(this, version) === contract)
    if (exact !== undefined) return all.filter(version => revisions[version - 1] === revisions[exact - 1])
    const alike = all.filter(version => areSameContracts(contractOf(this, version), contract))
    // Prefer the versions whose types match too, because the versions before and after a derived upgrade often have the same methods.
    const same = alike.filter(version => haveSameTypes(contractOf(this, version), contract))
    return same.length > 0 ? same : alike
  }
}

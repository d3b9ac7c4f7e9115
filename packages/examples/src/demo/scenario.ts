import { fileURLToPath } from 'node:url'
import { CallError, unlessAborted } from '@instar/core'
import { createLocalNetwork, type LocalNetwork, type LocalPeer } from '@instar/local-network'
import { createCaller } from './callers.js'
import { checkState, type StateCheck } from './check-state.js'
import type { CallError as ClientError } from './clients.js'
import type { DemoSettings } from './settings.js'
import { Testbed, fill } from './testbed.js'
import type { Watch } from './watch.js'

export interface Outcome {
  readonly kill: {
    readonly peer: string
    readonly signal: string
    /** The version that the killed peer ran after its restart. It must be the old version, because the kill interrupted the upgrade. */
    readonly versionAfterRestart: number
    readonly awayMs: number
  }
  readonly latecomer: { readonly peer: string; readonly joinedAtVersion: number }
  readonly checks: readonly NamedCheck[]
  /** Each peer's answer to a version 1 call, made after the peer retired version 1. */
  readonly retired: readonly RetiredAnswer[]
}

interface NamedCheck extends StateCheck {
  readonly peer: string
  readonly version: 1 | 2
  readonly when: 'before retirement' | 'after retirement'
}

interface RetiredAnswer {
  readonly peer: string
  readonly code: string
  readonly served: readonly [low: number, high: number] | undefined
}

export interface ScenarioInit {
  readonly settings: DemoSettings
  /** An empty folder for the network. The caller removes it. */
  readonly directory: string
  readonly watch: Watch
  readonly log: (line: string) => void
  readonly onNetwork: (network: LocalNetwork) => void
  readonly onTestbed: (testbed: Testbed) => void
  readonly onError: (error: ClientError) => void
  readonly signal: AbortSignal
}

interface ScenarioContext extends ScenarioInit {
  /** Aborted when a peer ends unexpectedly. The demo then stops waiting and fails. */
  readonly broken: AbortController
}

/**
 * Runs all steps of the demo, from the first peer to the retirement of version 1. The peers keep running afterwards.
 *
 * @throws Error if a step fails or takes too long
 */
export async function runScenario(given: ScenarioInit): Promise<Outcome> {
  const broken = new AbortController()
  const init: ScenarioContext = { ...given, broken, signal: AbortSignal.any([given.signal, broken.signal]) }
  const { settings, watch, log } = init
  const { victim, latecomer } = settings
  const testbed = await startNetwork(init)

  await publish(init, testbed)

  await until(init, `${victim} is killed`, () => watch.of(victim).state === 'killed')
  const killedAtMs = performance.now()
  const signal = testbed.peer(victim).lastEnd?.signal ?? 'no signal'
  log(`${victim}: ${signal} in the middle of its transform`)

  const joinedAtVersion = await joinLate(init, testbed)

  await startPeer(init, testbed.peer(victim))
  const versionAfterRestart = (await testbed.peer(victim).status()).running.version
  const awayMs = performance.now() - killedAtMs
  log(`${victim} is back with version ${versionAfterRestart} and all its state, and begins again`)

  const isDone = (name: string): boolean => watch.of(name).phase === 'committed' || watch.of(name).status?.floor === 2
  await until(init, 'every peer runs version 2', () => [...settings.peers, latecomer].every(isDone))
  log('version 2 runs everywhere; comparing state, as both versions show it')
  const before = await checkAll(init, testbed, [1, 2], 'before retirement')

  await unlessAborted(testbed.clients[1].client.stop(), init.signal)
  log(`the client of version 1 has gone; version 1 retires once quiet for ${settings.retireAfter}`)
  await until(init, 'version 1 is retired', () => watch.peers.every(({ status }) => status?.served?.[0] === 2))
  const retired = await Promise.all(testbed.peers.map(({ name }) => askRetired(testbed, name)))
  log('version 1 is retired everywhere; comparing state once more')
  const after = await checkAll(init, testbed, [2], 'after retirement')
  await unlessAborted(testbed.clients[2].client.stop(), init.signal)
  return {
    kill: { peer: victim, signal, versionAfterRestart, awayMs },
    latecomer: { peer: latecomer, joinedAtVersion },
    checks: [...before, ...after],
    retired
  }
}

async function startNetwork(init: ScenarioContext): Promise<Testbed> {
  const { settings, watch, log, signal } = init
  for (const name of settings.peers) watch.expect(name)
  log('creating a network: trust root, keys, IntSet as version 1')
  const network = await createLocalNetwork({ classes: [moduleAt('v1')], directory: init.directory })
  init.onNetwork(network)
  const start = async (name: string): Promise<void> => {
    const isVictim = name === settings.victim
    await startPeer(init, network.addPeer(name), isVictim ? { faults: 'kill-all:after:transforming@2' } : {})
  }
  const [first = '', ...others] = settings.peers
  await start(first)
  await Promise.all(others.map(start))

  signal.throwIfAborted()
  const testbed = await Testbed.open({ network, settings, watch, onError: init.onError })
  init.onTestbed(testbed)
  log(`${settings.peers.length} peers run; putting ${settings.elementsPerPeer} elements into each`)
  const fillings = settings.peers.map(name => fill(testbed, name, settings.elementsPerPeer, settings.callDeadlineMs))
  await unlessAborted(Promise.all(fillings), signal)
  for (const name of settings.peers) testbed.startCalls(1, name)
  log('a client of version 1 calls all of them from now on')
  return testbed
}

async function startPeer(
  init: ScenarioContext,
  peer: LocalPeer,
  options: { readonly faults?: string } = {}
): Promise<void> {
  const { watch, signal, broken } = init
  signal.throwIfAborted()
  await peer.start({ ownGroup: true, ...options })
  watch.follow(peer)
  void peer.ended().then(() => {
    const isPlanned = options.faults !== undefined && peer.lastEnd?.signal === 'SIGKILL'
    watch.mark(peer.name, isPlanned ? 'killed' : 'stopped')
    if (!isPlanned) broken.abort(new Error(`${peer.name} ended unexpectedly: ${peer.output.slice(-10).join(' | ')}`))
  })
}

async function publish(init: ScenarioContext, testbed: Testbed): Promise<void> {
  const { settings, watch, log } = init
  const publisher = testbed.peer(settings.publisher)
  const proposal = await testbed.network.buildUpgrade(publisher, {
    modules: [moduleAt('v2')],
    title: 'ColorSet',
    schedule: settings.schedule,
    retireAfter: settings.retireAfter,
    retireBy: settings.retireBy
  })
  init.signal.throwIfAborted()
  log(`version 2, ColorSet, is built and signed; ${settings.publisher} publishes it`)
  // The clients start calling version 2 before it is published, and retry until the peers have introduced it.
  for (const name of settings.peers) testbed.startCalls(2, name)
  await testbed.network.publish(publisher, proposal)
  await until(init, 'every peer knows version 2', () => watch.peers.every(each => each.firstSeen.size > 0))
}

/** Starts a new peer while the network serves two versions, and lets both clients call it. */
async function joinLate(init: ScenarioContext, testbed: Testbed): Promise<number> {
  const { latecomer } = init.settings
  init.watch.expect(latecomer)
  await startPeer(init, testbed.network.addPeer(latecomer))
  testbed.addSet(latecomer)
  await until(init, `${latecomer} serves`, () => init.watch.of(latecomer).status?.served !== undefined)
  const version = init.watch.of(latecomer).status?.running.version ?? 0
  init.log(`${latecomer}, a sixth peer, has joined at version ${version}`)
  testbed.startCalls(1, latecomer)
  testbed.startCalls(2, latecomer)
  const answers = (client: 1 | 2): boolean => testbed.clients[client].client.counts.longestMs.has(latecomer)
  await until(init, `${latecomer} answers both clients`, () => answers(1) && answers(2))
  return version
}

async function checkAll(
  init: ScenarioContext,
  testbed: Testbed,
  versions: readonly (1 | 2)[],
  when: NamedCheck['when']
): Promise<readonly NamedCheck[]> {
  const checks = testbed.peers.flatMap(({ name, id }) =>
    versions.map(async (version): Promise<NamedCheck> => {
      const caller = createCaller(testbed.checker, id, init.settings.callDeadlineMs)
      return { peer: name, version, when, ...(await checkState(testbed.setOf(name), caller, version)) }
    })
  )
  return unlessAborted(Promise.all(checks), init.signal)
}

async function askRetired(testbed: Testbed, name: string): Promise<RetiredAnswer> {
  const call = { className: 'IntSet', version: 1, method: 'contains', args: [1], kind: 'query', retry: false } as const
  try {
    await testbed.checker.call(testbed.peer(name).id, call)
    return { peer: name, code: 'answered', served: undefined }
  } catch (thrown) {
    if (!(thrown instanceof CallError)) throw thrown
    return { peer: name, code: thrown.code, served: thrown.detail.served }
  }
}

function until(init: ScenarioContext, what: string, condition: () => boolean): Promise<void> {
  return init.watch.until(what, condition, { timeoutMs: init.settings.stepTimeoutMs, signal: init.signal })
}

function moduleAt(version: 'v1' | 'v2'): string {
  return fileURLToPath(new URL(`../int-set/${version}.js`, import.meta.url))
}

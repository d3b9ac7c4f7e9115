import {
  findDivergedVersion,
  isVersionOfOtherChannel,
  servedVersionRange,
  type PeerState,
  type RoutingTable
} from '@instar/core'
import type { CallStatistics } from '@instar/gateway'
import type { HostProcessStats, MethodFault } from '@instar/host'
import type { RejectionCount } from '@instar/network'
import type { RetryCounters } from '@instar/rpc'
import { commitStatusMethodName, contractMethodName, openSessionMethodName } from '@instar/simulator-runtime/codec'
import type { FacadeDescription } from '@instar/simulator-runtime/peer'
import type * as Prometheus from '@prometheus-io/client'
import type { ExpiryStatus, PeerStatus } from '../schema/status.js'

export interface PeerMetricsInit {
  readonly state: () => Readonly<PeerState>
  readonly routes: () => RoutingTable
  readonly hostStats: () => Promise<HostProcessStats>
  readonly calls: CallStatistics
  readonly subscriptions: () => { readonly open: number; readonly runs: number }
  readonly refusals: () => readonly RejectionCount[]
  readonly outgoing: () => Readonly<RetryCounters>
}

/**
 * The parts of the peer's status that describe its health. They are exported as metrics, so that Prometheus alert rules need not duplicate
 * the peer's logic.
 */
export interface PeerHealthSummary extends Pick<PeerStatus, 'expiries' | 'problems' | 'peerCounts'> {
  readonly host: Pick<PeerStatus['host'], 'crashLoop' | 'unready'>
  readonly pausedVersions: readonly number[]
}

/** The built-in methods that every service has, each with the `kind` that the metrics show for it. */
const builtInMethodKinds: ReadonlyMap<string, string> = new Map([
  [contractMethodName, 'describe'],
  [commitStatusMethodName, 'describe'],
  [openSessionMethodName, 'session']
])

/**
 * The maximum number of failure counters. There is one counter for each combination of class, version, method and kind of failure. Beyond
 * the limit, further methods are counted under the name `others`.
 */
const faultCountersMax = 1000

interface FaultCount {
  readonly labels: { class: string; version: number; method: string; kind: string }
  readonly count: number
}

/** The metrics of the peer in the text format of Prometheus. Counters continue when the host process is replaced. */
export class PeerMetrics {
  readonly #init: PeerMetricsInit
  readonly #faults = new Map<string, FaultCount>()
  #renderer: Promise<(health?: PeerHealthSummary) => Promise<string>> | undefined

  constructor(init: PeerMetricsInit) {
    this.#init = init
  }

  recordFault({
    className,
    version,
    method,
    kind
  }: Pick<MethodFault, 'className' | 'version' | 'method' | 'kind'>): void {
    const labels = { class: className, version, method, kind }
    if (this.#faults.size >= faultCountersMax && !this.#faults.has(JSON.stringify(labels))) labels.method = 'others'
    const key = JSON.stringify(labels)
    this.#faults.set(key, { labels, count: (this.#faults.get(key)?.count ?? 0) + 1 })
  }

  async text(health?: PeerHealthSummary): Promise<string> {
    // Load the library at the first request, because many peers never get a request for metrics.
    this.#renderer ??= import('@prometheus-io/client').then(library =>
      createMetricsRenderer(library.default, this.#init, this.#faults)
    )
    return (await this.#renderer)(health)
  }
}

/** Defines all metrics, and returns a function that prints their current values. */
function createMetricsRenderer(
  { Counter, Gauge, Registry }: Pick<typeof Prometheus, 'Counter' | 'Gauge' | 'Registry'>,
  init: PeerMetricsInit,
  faultCounts: ReadonlyMap<string, FaultCount>
): (health?: PeerHealthSummary) => Promise<string> {
  const registry = new Registry()
  const registers = [registry]
  const faults = counter(
    'instar_faults_total',
    'Failed methods and withdrawn simulation objects, by kind of fault: see `instar why`.',
    ['class', 'version', 'method', 'kind']
  )
  const calls = counter('instar_calls_total', 'Calls from other peers and clients, by outcome.', [
    'class',
    'version',
    'kind',
    'outcome'
  ])
  const disallowed = counter('instar_disallowed_total', 'Calls that a simulation object disallowed.', [
    'class',
    'version',
    'method'
  ])
  const resent = counter(
    'instar_calls_resent_total',
    'Calls that were sent to a second host because the first one exited.'
  )
  const held = counter('instar_calls_held_total', 'Calls that waited during a switch of hosts.')
  const outgoing = counter('instar_outgoing_calls_total', 'Calls that the object made to other peers.')
  const retries = counter('instar_outgoing_retries_total', 'Retries of calls that the object made to other peers.')
  const restarts = counter('instar_host_restarts_total', 'Host processes that crashed.')
  const refusals = counter(
    'instar_refusals_total',
    'Refused connections, messages and calls, by kind and reason: see docs/reference/limits.md.',
    ['kind', 'reason']
  )
  const queue = gauge('instar_queue_calls', 'Calls that are waiting for a host now.')
  const running = gauge('instar_running_calls', 'Calls that a host is running now.')
  const subscriptions = gauge('instar_subscriptions', 'Open subscriptions to queries.')
  const watchedRuns = counter('instar_subscription_runs_total', 'Runs of watched queries. A shared rerun counts once.')
  const memory = gauge('instar_host_memory_bytes', 'Memory of the host process, without memory-mapped files.')
  const version = gauge('instar_version', 'Versions here: running, newest in the channel, lowest and highest served.', [
    'is'
  ])
  const phases = gauge(
    'instar_version_phase',
    'Always 1. Labels: each version that is not committed or retired, and its phase.',
    ['version', 'phase']
  )

  const fresh = gauge(
    'instar_trust_fresh_until_seconds',
    'Until when the trust documents count as fresh, as a unix time. 0 if no valid timestamp covers them.'
  )
  const expiry = gauge(
    'instar_expiry_seconds',
    'When each document, token and limited membership expires, as a unix time.',
    ['kind', 'name']
  )
  const due = gauge('instar_expiries_due', 'How many documents, tokens and memberships a person must renew now.')
  const stopped = gauge(
    'instar_stopped_version',
    'Always 1. Labels: each halted or forked version, and which of the two applies.',
    ['version', 'by']
  )
  const diverged = gauge(
    'instar_diverged_version',
    'The lowest version at which this peer refuses all calls, because the root keys decided against a version that it has committed. 0 if there is none.'
  )
  const problems = gauge('instar_problems', 'Problems that need an operator: see `instar status`.')
  const peers = gauge('instar_peers', 'Other peers: known, admitted, connected, silent and failing.', ['is'])
  const up = gauge(
    'instar_service_up',
    '1 if the service responds to calls, is ready, and does not keep crashing, otherwise 0.'
  )
  const paused = gauge(
    'instar_roll_out_paused',
    'Always 1. Labels: each version that is blocked by failures or inconclusive results.',
    ['version']
  )

  function counter<L extends string>(name: string, help: string, labelNames: readonly L[] = []) {
    return new Counter({ name, help, labelNames, registers })
  }

  function gauge<L extends string>(name: string, help: string, labelNames: readonly L[] = []) {
    return new Gauge({ name, help, labelNames, registers })
  }

  function updateCallMetrics(facades: readonly FacadeDescription[]): void {
    const routes = new Map(init.routes().entries.map(entry => [entry.version, entry]))
    calls.reset()
    disallowed.reset()
    for (const each of init.calls.entries()) {
      // Use only existing versions and methods as labels. Callers can send arbitrary values, and each label costs memory.
      const route = routes.get(each.version)
      const found = facades
        .find(({ revision }) => revision === route?.revision)
        ?.methods.find(({ name }) => name === each.method)
      const labels = { class: route?.className ?? 'unknown', version: route === undefined ? 'unknown' : each.version }
      const kind = builtInMethodKinds.get(each.method) ?? found?.kind ?? 'unknown'
      calls.inc({ ...labels, kind, outcome: each.outcome }, each.count)
      if (each.outcome === 'Disallowed') disallowed.inc({ ...labels, method: found?.name ?? 'unknown' }, each.count)
    }
  }

  function updateStateMetrics(state: Readonly<PeerState>): void {
    const served = servedVersionRange(state)
    version.set({ is: 'running' }, state.isWithoutService ? state.log.length : state.running)
    version.set({ is: 'newest' }, state.log.findLastIndex((_, i) => !isVersionOfOtherChannel(state, i + 1)) + 1)
    version.set({ is: 'lowest_served' }, served?.[0] ?? 0)
    version.set({ is: 'highest_served' }, served?.[1] ?? 0)
    phases.reset()
    for (const { version, phase } of state.versions.values()) {
      if (phase !== 'retired' && !(phase === 'committed' && version < state.running)) phases.set({ version, phase }, 1)
    }
    fresh.set(state.freshUntilMs / 1000)
    stopped.reset()
    for (const each of state.halted.keys()) stopped.set({ version: each, by: 'halt' }, 1)
    for (const each of state.forked) stopped.set({ version: each, by: 'fork' }, 1)
    diverged.set(findDivergedVersion(state) ?? 0)
    setCounter(restarts, state.host.crashes)
  }

  function updateExpiryMetrics(expiries: readonly ExpiryStatus[]): void {
    expiry.reset()
    for (const { kind, name, expires } of expiries) expiry.set({ kind, name }, Date.parse(expires) / 1000)
    due.set(expiries.filter(each => each.isDue).length)
  }

  function updateHostMetrics(stats: HostProcessStats): void {
    setCounter(resent, stats.calls.resent)
    setCounter(held, stats.held.total)
    queue.set(stats.held.calls)
    running.set(stats.calls.running)
    subscriptions.set(init.subscriptions().open)
    setCounter(watchedRuns, init.subscriptions().runs)
    memory.set(stats.memory?.used ?? 0)
  }

  function updateHealthMetrics(health: PeerHealthSummary, { serving }: HostProcessStats): void {
    problems.set(health.problems.length)
    const { withoutService: _, inOtherChannels: _others, ...counts } = health.peerCounts
    for (const [is, count] of Object.entries(counts)) peers.set({ is }, count)
    // Omit this metric at a peer without a service, so that it raises no "service down" alert.
    if (init.state().isWithoutService) up.remove()
    else up.set(Number(serving && (health.host.crashLoop ?? health.host.unready) === undefined))
    paused.reset()
    for (const version of health.pausedVersions) paused.set({ version }, 1)
  }

  return async health => {
    const stats = await init.hostStats()
    const { calls, retries: again } = init.outgoing()
    updateCallMetrics(stats.facades)
    updateStateMetrics(init.state())
    updateHostMetrics(stats)
    if (health !== undefined) updateHealthMetrics(health, stats)
    updateExpiryMetrics(health?.expiries ?? [])
    faults.reset()
    for (const { labels, count } of faultCounts.values()) faults.inc(labels, count)
    refusals.reset()
    for (const { kind, reason, count } of init.refusals()) refusals.inc({ kind, reason }, count)
    setCounter(outgoing, calls)
    setCounter(retries, again)
    return registry.metrics()
  }
}

function setCounter(counter: Prometheus.Counter, count: number): void {
  counter.reset()
  counter.inc(count)
}

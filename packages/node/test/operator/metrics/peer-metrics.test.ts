import { createPeerState, type RoutingTable } from '@instar/core'
import { defaultPolicy, defaultTiming } from '@instar/formats'
import { CallStatistics } from '@instar/gateway'
import type { HostProcessStats } from '@instar/host'
import { createRetryCounters, type CallHeader } from '@instar/rpc'
import { describe, expect, it } from 'vitest'
import { PeerMetrics } from '../../../src/operator/metrics/peer-metrics.js'

const routes: RoutingTable = {
  entries: [{ version: 1, chainId: 'c'.repeat(16), className: 'Set', state: 'served', revision: 1 }],
  served: [1, 1],
  newest: 1
}
const stats = {
  facades: [
    {
      revision: 1,
      role: 'past',
      className: 'Set',
      implementation: 'PastSet',
      methods: [{ name: 'size', kind: 'query' }]
    }
  ],
  serving: true,
  switching: false,
  memory: { used: 1000, heapUsed: 1 },
  calls: { running: 2, total: 9, cut: 1, resent: 3 },
  held: { calls: 4, bytes: 5, total: 6, refused: 7 }
} as unknown as HostProcessStats
const header = (version: number, method: string): CallHeader => ({
  version,
  method,
  className: 'Set',
  seq: 0,
  doneBelow: 0,
  remainingMs: 1
})

function setUp() {
  const calls = new CallStatistics({ newest: () => 1, monoMs: () => 0, wallMs: () => 0 })
  const state = createPeerState({
    peer: 'me',
    className: 'Set',
    groups: [],
    labels: {},
    instar: '0.0.0',
    alone: true,
    namedPeers: new Set<string>(),
    timing: defaultTiming,
    policy: defaultPolicy,
    archive: false
  })
  const metrics = new PeerMetrics({
    state: () => state,
    routes: () => routes,
    hostStats: async () => stats,
    calls,
    subscriptions: () => ({ open: 3, runs: 9 }),
    refusals: () => [{ kind: 'gossip', reason: 'TooLarge', count: 7 }],
    outgoing: () => ({ ...createRetryCounters(), calls: 8, retries: 2 })
  })
  return { calls, metrics, state }
}

describe('the metrics of stopped versions', () => {
  it('name each halted or forked version, and the version from which the peer has diverged', async () => {
    const { metrics, state } = setUp()
    state.halted.set(3, { unload: false, reason: 'it is slow' })
    state.forked.add(4)
    state.freshUntilMs = 1_800_000_000_500
    const text = await metrics.text()
    expect(text).toContain('instar_stopped_version{version="3",by="halt"} 1')
    expect(text).toContain('instar_stopped_version{version="4",by="fork"} 1')
    expect(text).toContain('instar_diverged_version 0')
    expect(text).toContain('instar_trust_fresh_until_seconds 1800000000.5')
  })
})

describe('the metrics of a peer', () => {
  it('count calls by class, version, kind and outcome, and name disallowed methods', async () => {
    const { calls, metrics, state } = setUp()
    state.host.crashes = 5
    calls.add('alice', header(1, 'size'), 'ok')
    calls.add('alice', header(1, 'size'), 'Disallowed')
    calls.add('alice', header(1, 'size'), 'Disallowed')
    metrics.recordFault({ className: 'Set', version: 1, method: 'size', kind: 'HostStalled' })
    for (let look = 0; look < 2; look++) {
      const text = await metrics.text()
      for (const line of [
        'instar_calls_total{class="Set",version="1",kind="query",outcome="ok"} 1',
        'instar_calls_total{class="Set",version="1",kind="query",outcome="Disallowed"} 2',
        'instar_disallowed_total{class="Set",version="1",method="size"} 2',
        'instar_faults_total{class="Set",version="1",method="size",kind="HostStalled"} 1',
        'instar_calls_resent_total 3',
        'instar_calls_held_total 6',
        'instar_outgoing_calls_total 8',
        'instar_outgoing_retries_total 2',
        'instar_refusals_total{kind="gossip",reason="TooLarge"} 7',
        'instar_host_restarts_total 5',
        'instar_queue_calls 4',
        'instar_running_calls 2',
        'instar_subscriptions 3',
        'instar_subscription_runs_total 9',
        'instar_host_memory_bytes 1000',
        'instar_version{is="running"} 0'
      ])
        expect(text.split('\n')).toContain(line)
    }
  })

  it('keep a label with quotes and line ends on one line', async () => {
    const { metrics } = setUp()
    metrics.recordFault({ className: 'Set', version: 1, method: 'a"} 1\ninstar_forged 1\\', kind: 'HostStalled' })
    expect((await metrics.text()).split('\n')).toContain(
      'instar_faults_total{class="Set",version="1",method="a\\"} 1\\ninstar_forged 1\\\\",kind="HostStalled"} 1'
    )
  })

  it('use no names from callers as labels, and limit the number of labels', async () => {
    const { calls, metrics } = setUp()
    for (let i = 0; i < 1000; i++) {
      calls.add('alice', header(1, `method ${i}`), 'UnknownMethod')
      calls.add('alice', header(i + 2, 'size'), 'NotYet')
    }
    expect([...calls.entries()].length).toBeLessThan(600)
    const lines = (await metrics.text()).split('\n').filter(line => line.startsWith('instar_calls_total'))
    expect(lines).toEqual([
      'instar_calls_total{class="Set",version="1",kind="unknown",outcome="UnknownMethod"} 1000',
      'instar_calls_total{class="unknown",version="unknown",kind="unknown",outcome="NotYet"} 1000'
    ])
  })
})

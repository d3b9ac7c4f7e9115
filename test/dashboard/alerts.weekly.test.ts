import { spawnSync } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { LocalPeer } from '@instar/cli/testing'
import { expect, test } from 'vitest'
import { fetchMetrics } from '../fixtures/metrics.js'
import { needs } from '../fixtures/needs.js'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'

const service = (body: string): string => `
import { command, defineClass, defineContract, query } from '@instar/simulator-runtime'
import * as z from 'zod'
const contract = defineContract('Fragile', { read: query(z.tuple([]), z.void()), crash: command(z.tuple([]), z.void()) })
export default defineClass(contract, class { async read() { ${body} } async crash() { setTimeout(() => process.exit(1), 20) } })`
const files = { 'first.ts': service(''), 'bad.ts': service(`throw new Error('no')`) }

test(
  'each alert fires on the metrics of a peer with that trouble, and none on a healthy peer',
  needs('promtool'),
  async () => {
    const author = await AuthorWorkspace.with(files)
    const [peer, other] = (await author.start('--class first.ts', 2)) as [LocalPeer, LocalPeer]

    /** Lets Prometheus see the peer's current metrics for two hours, and compares the alerts that fire then. */
    async function expectAlerts(names: readonly string[], { up = 1 } = {}): Promise<void> {
      const samples = [...`up{job="instar"} ${up}\n${await fetchMetrics(peer)}`.matchAll(/^(\w.*) (\S+)$/gm)]
      const input_series = samples.map(([, series, value]) => ({ series, values: `${value}+0x120` }))
      const expr = 'group by (alertname) (ALERTS{alertstate="firing"})'
      const exp_samples = names.map(name => ({ labels: `{alertname="Instar${name}"}`, value: 1 }))
      const tests = [{ interval: '1m', input_series, promql_expr_test: [{ expr, eval_time: '2h', exp_samples }] }]
      const rule_files = [join(import.meta.dirname, '../../docs/operating/alerts.yml')]
      await writeFile(author.path('test.json'), JSON.stringify({ rule_files, tests }))
      const { status, output } = spawnSync('promtool', ['test', 'rules', author.path('test.json')], {
        encoding: 'utf8'
      })
      expect(status, output.join('')).toBe(0)
    }
    const patiently = { timeout: 60_000, interval: 250 }

    await peer.until('serves', ({ served }) => served !== undefined)
    await expectAlerts([])
    await expectAlerts(['PeerDown'], { up: 0 })

    await author.fail(
      1,
      `release bad.ts --schedule canary:${other.id} ${quickReleaseOptions} --stable 1h --health probe:read/100ms/30s/3`
    )
    await expect.poll(() => peer.control.rollOut(), patiently).toMatchObject({ outcome: 'paused' })
    await expectAlerts(['RollOutPaused', 'NeedsOperator'])

    await author.succeed(`revert ${quickReleaseOptions}`)
    await other.stop()
    await peer.until('is alone', ({ peerCounts }) => peerCounts.connected === 0)
    await expectAlerts(['PeerCutOff', 'NeedsOperator'])

    const crash = async () => {
      const { crashLoop } = (await peer.status()).host
      if (crashLoop === undefined) await fetchJson(peer, '/crash', [])
      return crashLoop
    }
    await expect.poll(crash, patiently).toBeDefined()
    await expectAlerts(['PeerCutOff', 'ServiceDown', 'NeedsOperator'])

    await author.network.createToken('brief', '--expires', '10s', '--wait', '0s')
    await expect.poll(async () => (await peer.status()).expiries[0]?.isDue, patiently).toBe(true)
    await expectAlerts(['PeerCutOff', 'ServiceDown', 'ExpiryNear', 'NeedsOperator'])
  }
)

// Follows docs/start/alertmanager.md, while Debian's Prometheus delivers an alert over the API v1.

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cp, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { reserveFreePort } from '../fixtures/free-port.js'
import { needs } from '../fixtures/needs.js'
import { AuthorWorkspace } from '../fixtures/releases.js'
import { fetchPeerStatus } from '../fixtures/software/server.js'
import { withAlertTemplates } from '../fixtures/software/software.js'
import { expectReplayed, visitAlertmanager } from '../fixtures/software/visits.js'
import { extractShownCommands, Terminal } from '../fixtures/terminal.js'

const clone = join(import.meta.dirname, '../..')
const patiently = { timeout: 120_000, interval: 500 }

test(
  'Prometheus loses no delivery while Alertmanager drops the API that it uses',
  { ...needs('root', 'promtool', 'the files of .ci/fetch-software'), timeout: 600_000 },
  async () => {
    const [port, ownPort] = [await reserveFreePort(), await reserveFreePort()]
    const author = await AuthorWorkspace.with({
      'data/alertmanager.yml': 'route: { receiver: none }\nreceivers: [{ name: none }]',
      'rules.yml': 'groups: [{ name: all, rules: [{ alert: Always, expr: vector(1) }] }]',
      'prometheus.yml': `global: { evaluation_interval: 500ms }
rule_files: [rules.yml]
alerting: { alertmanagers: [{ api_version: v1, timeout: 30s, static_configs: [{ targets: ['127.0.0.1:${port}'] }] }] }`
    })
    for (const folder of ['alertmanager-0.25.0', 'alertmanager-0.28.1'])
      await cp(join(clone, '.cache/software', folder), author.path(folder), { recursive: true })
    await cp(join(clone, 'packages/examples/src/alertmanager/v2.ts'), author.path('v2.ts'))
    const places = { INSTAR_DATA: author.path('.instar'), INSTAR_KEYS: author.path('keys') }
    const env = { ...process.env, ...places, PATH: `${clone}/bin:${process.env['PATH']}` }
    const terminal = new Terminal(author.path('.'), env, withAlertTemplates)
    onTestFinished(() => terminal.close())
    const page = (await readFile(join(clone, 'docs/start/alertmanager.md'), 'utf8'))
      .replace('/var/lib/alertmanager', 'data --no-passphrase')
      .replace('9093', `${port} --listen /ip4/127.0.0.1/tcp/0`)
    const [create, start, release] = extractShownCommands(page)
    for (const { command, lines } of [create!, start!]) await terminal.run(command, lines)

    const words = ['--config.file=prometheus.yml', '--storage.tsdb.path=tsdb', '--rules.alert.resend-delay=0s']
    const prometheus = spawn('prometheus', [...words, `--web.listen-address=127.0.0.1:${ownPort}`], {
      cwd: author.path('.'),
      stdio: 'ignore'
    })
    onTestFinished(async () => {
      if (prometheus.kill('SIGKILL')) await once(prometheus, 'exit')
    })
    const count = async (name: string): Promise<number> => {
      const metrics = await (await fetch(`http://127.0.0.1:${ownPort}/metrics`)).text()
      return Number(new RegExp(`^prometheus_notifications_${name}_total.* (\\d+)$`, 'm').exec(metrics)?.[1])
    }
    await expect.poll(() => count('sent'), patiently).toBeGreaterThan(5)
    // Prometheus drops alerts until it has discovered its target.
    const dropped = await count('dropped')
    await visitAlertmanager(command => terminal.run(command), `http://127.0.0.1:${port}`)
    await terminal.run(`${release!.command} --probation 1s --stable 5s`)
    await expectReplayed(() => fetchPeerStatus({ folder: author.path('.') }), 2, 9)
    const sent = await count('sent')
    await expect.poll(() => count('sent'), patiently).toBeGreaterThan(sent + 10)
    expect([await count('errors'), await count('dropped')]).toEqual([0, dropped])

    // Alertmanager keeps alerts only in memory, so this one has come through the translator.
    const get = async (path: string) => (await fetch(`http://127.0.0.1:${port}/api/v2/${path}`)).text()
    expect(await get('status')).toContain('"version":"0.28.1')
    expect(await get('alerts')).toContain('"alertname":"Always"')
  }
)

import { fileURLToPath } from 'node:url'
import { createLocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { build } from 'esbuild'
import { fixturePath } from '../fixture.js'
import { measureSelectedCases } from '../measurement/cases.js'
import { compareWithBaselines } from '../measurement/measurement.js'
import { findDescendantByCommandLine, readCpuMsWithExitedChildren } from '../processes/usage.js'
import { WorkerProcess } from '../processes/worker.js'
import type { BenchmarkSuite, BenchmarkSuiteContext } from '../suite.js'
import type { MessageKind, SenderRequest } from './sender/main.js'

const plainName = 'plain gossipsub'
const httpName = 'converted, one HTTP request each'
const subjects: ReadonlyArray<{ readonly name: string; readonly kind: MessageKind }> = [
  { name: plainName, kind: 'plain' },
  { name: 'same contract', kind: 'same' },
  { name: 'converted', kind: 'old' },
  { name: httpName, kind: 'http' }
]
const bursts = [1, 20]

/** Measures the processor time of a broadcast in all processes, from its sender to its receiver's handler. Linux only. */
export const topicsSuite: BenchmarkSuite = {
  name: 'topics',
  summary: "a libp2p application's broadcasts, compared with plain gossipsub",
  async run(context) {
    context.progress('starting')
    const pathOf = (path: string): string => fileURLToPath(new URL(path, import.meta.url))
    const outfile = pathOf('./bundled/main.mjs')
    await build({ entryPoints: [pathOf('./receiver/main.js')], outfile, bundle: true, platform: 'node', format: 'esm' })
    const network = await createLocalNetwork({ classes: [fixturePath('posts-program')] })
    const sender = new WorkerProcess<SenderRequest, null>(new URL('./sender/main.js', import.meta.url), context.signal)
    try {
      const peer = network.addPeer('receiver')
      await peer.start({ words: ['--http', '0', '--allow-programs'] })
      await network.upgrade(peer, { modules: [fixturePath('posts-upgrade')], retireAfter: '1d' })
      await peer.until('has committed the upgrade', ({ floor }) => floor === 2)
      await sender.request((await callReceiver(peer, 'connect', peer.httpUrl.replace(/\/$/, ''))) as string)
      await measureBroadcasts(context, peer, sender)
    } finally {
      await sender.terminate()
      await network.stop()
    }
  }
}

async function measureBroadcasts(
  context: BenchmarkSuiteContext,
  peer: LocalPeer,
  sender: WorkerProcess<SenderRequest, null>
): Promise<void> {
  const { quick, runs: rounds = quick ? 3 : 9, report } = context
  const count = quick ? 500 : 1500
  const peerPid = peer.pid as number
  const receiverPid = findDescendantByCommandLine(peerPid, 'main.mjs') as number
  let sent = 0
  for (const burst of bursts) {
    const caseOf = (subject: string): string => `${burst} at a time: ${subject}`
    const samples = await measureSelectedCases(context, {
      subjects,
      caseOf,
      rounds,
      warmUps: 2,
      async measure({ kind }) {
        // Plain gossipsub has no peer. The time of a peer includes all its child processes.
        const pids = [sender.pid, kind === 'plain' ? receiverPid : peerPid]
        const readCpuMs = (): number => pids.reduce((sum, pid) => sum + readCpuMsWithExitedChildren(pid), 0)
        const beforeMs = readCpuMs()
        await sender.request({ kind, count, burst })
        await callReceiver(peer, 'await', (sent += count))
        return { cpu: ((readCpuMs() - beforeMs) * 1000) / count }
      }
    })
    const compared = { suite: 'topics', caseOf }
    compareWithBaselines({ ...compared, samples, units: { cpu: 'µs' }, baselines: [plainName] }).forEach(report)
    const plain = samples.get(plainName)
    if (plain === undefined) continue
    const converted = [...samples].filter(([name]) => name.startsWith('converted'))
    const added = new Map(
      converted.map(([name, all]) => [name, all.map(({ cpu }, i) => ({ added: cpu - (plain[i]?.cpu ?? 0) }))])
    )
    compareWithBaselines({ ...compared, samples: added, units: { added: 'µs' }, baselines: [httpName] }).forEach(report)
  }
}

/** Fails after a minute, for example if a message was lost. */
async function callReceiver(peer: LocalPeer, route: string, body: unknown): Promise<unknown> {
  const init = { method: 'POST', body: JSON.stringify(body), signal: AbortSignal.timeout(60_000) }
  const response = await fetch(new URL(route, peer.httpUrl), init)
  if (!response.ok) throw new Error(`the receiver's route ${route} has failed: ${await response.text()}`)
  return response.json()
}

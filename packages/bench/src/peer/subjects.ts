import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as delay } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import type { LocalPeer } from '@instar/cli/testing'
import type { InstarBuild } from '../other-build.js'
import { readExitedChildrenCpuMs, readProcessTreeCpuMs, readProcessTreeMemoryMB } from '../processes/usage.js'

export interface IdlePeriodOptions {
  /** How long a process is left idle before the measurement starts. The measurement itself lasts equally long. */
  readonly restMs: number
  readonly signal: AbortSignal
}

export const processCostUnits = { 'cpu until ready': 'ms', 'cpu at rest': 'ms/min', memory: 'MB' } as const
type ProcessCost = Record<keyof typeof processCostUnits, number>

export const bareNodeArgs = ['--eval', "console.log('ready'); process.stdin.resume()"]
export const bareLibp2pArgs = [fileURLToPath(new URL('./bare/main.js', import.meta.url))]

/**
 * Measures the start-up cost, idle cost and memory of a Node program. The program must print a line when it is ready, and exit when its
 * standard input closes.
 */
export async function measureNodeProcessCost(args: readonly string[], rest: IdlePeriodOptions): Promise<ProcessCost> {
  const child = spawn(process.execPath, args, { stdio: ['pipe', 'pipe', 'inherit'] })
  const ended = once(child, 'exit')
  try {
    await Promise.race([once(child.stdout, 'data'), ended])
    return await measureProcessCost(child.pid, rest)
  } finally {
    child.kill()
    await ended
  }
}

/** How long to wait after starting a peer for the first time, so that the peer has written its cache of compiled code. */
const codeCachedAfterMs = 3500

/** Measures a restarted peer and its host process. The peer's first start is not measured, because it also creates the data directory. */
export async function measurePeerProcessCost(build: InstarBuild, rest: IdlePeriodOptions): Promise<ProcessCost> {
  const network = await build.createLocalNetwork({ classes: [build.fixture('bench-class')] })
  try {
    const [peer] = (await network.startPeers(['peer'])) as [LocalPeer]
    await delay(codeCachedAfterMs, undefined, { signal: rest.signal })
    await peer.stop()
    await peer.start()
    await peer.until('serves calls', ({ host }) => host.pid !== undefined)
    return await measureProcessCost(peer.pid, rest)
  } finally {
    await network.stop()
  }
}

async function measureProcessCost(pid = 0, { restMs, signal }: IdlePeriodOptions): Promise<ProcessCost> {
  const usedMs = (): number => {
    const used = readProcessTreeCpuMs(pid)
    if (used === undefined) throw new Error('a measured process has ended, or this system has no /proc')
    return used
  }
  const untilReady = usedMs()
  await delay(restMs, undefined, { signal })
  const before = usedMs()
  await delay(restMs, undefined, { signal })
  return {
    'cpu until ready': untilReady,
    'cpu at rest': ((usedMs() - before) * 60_000) / restMs,
    memory: readProcessTreeMemoryMB(pid)
  }
}

/** Returns the mean processor time of a short Node program, in milliseconds. */
export function measureNodeScriptCpuTime(args: readonly string[]): { cpu: number } {
  const times = 10
  const before = readExitedChildrenCpuMs()
  for (let i = 0; i < times; i++) execFileSync(process.execPath, args, { stdio: 'ignore' })
  return { cpu: (readExitedChildrenCpuMs() - before) / times }
}

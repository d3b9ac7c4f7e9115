import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as delay } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import type { LocalPeer } from '@instar/local-network'
import type { Build } from '../other-build.js'
import { cpuTimeMs, endedChildrenMs, memoryMB } from '../processes/usage.js'

export interface Rest {
  /** How long a process is left idle before the measurement starts. The measurement itself lasts equally long. */
  readonly restMs: number
  readonly signal: AbortSignal
}

export const lifeUnits = { 'cpu until ready': 'ms', 'cpu at rest': 'ms/min', memory: 'MB' } as const
type Life = Record<keyof typeof lifeUnits, number>

export const bareNode = ['--eval', "console.log('ready'); process.stdin.resume()"]
export const bareLibp2p = [fileURLToPath(new URL('./bare/main.js', import.meta.url))]

/**
 * Measures the start-up cost, idle cost and memory of a Node program. The program must print a line when it is ready, and exit when its
 * standard input closes.
 */
export async function measureProgram(args: readonly string[], rest: Rest): Promise<Life> {
  const child = spawn(process.execPath, args, { stdio: ['pipe', 'pipe', 'inherit'] })
  const ended = once(child, 'exit')
  try {
    await Promise.race([once(child.stdout, 'data'), ended])
    return await measureLife(child.pid, rest)
  } finally {
    child.kill()
    await ended
  }
}

/** How long to wait after a peer's first start, so that the peer has written its code cache. */
const codeCachedAfterMs = 3500

/** Measures a restarted peer and its host process. The peer's first start is not measured, because it also creates the data directory. */
export async function measurePeer(build: Build, rest: Rest): Promise<Life> {
  const network = await build.createLocalNetwork({ classes: [build.fixture('bench-class')] })
  try {
    const [peer] = (await network.startPeers(['peer'])) as [LocalPeer]
    await delay(codeCachedAfterMs, undefined, { signal: rest.signal })
    await peer.stop()
    await peer.start()
    await peer.until('serves calls', ({ host }) => host.pid !== undefined)
    return await measureLife(peer.pid, rest)
  } finally {
    await network.stop()
  }
}

async function measureLife(pid = 0, { restMs, signal }: Rest): Promise<Life> {
  const usedMs = (): number => {
    const used = cpuTimeMs(pid)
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
    memory: memoryMB(pid)
  }
}

/** Returns the mean processor time of a short Node program, in milliseconds. */
export function measureCommand(args: readonly string[]): { cpu: number } {
  const times = 10
  const before = endedChildrenMs()
  for (let i = 0; i < times; i++) execFileSync(process.execPath, args, { stdio: 'ignore' })
  return { cpu: (endedChildrenMs() - before) / times }
}

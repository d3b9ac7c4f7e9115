import { fork, type ChildProcess } from 'node:child_process'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { InstarError, messageOf } from '@instar/core'
import { hideDescriptors } from '@instar/simulator-runtime/confinement'
import type { WatchLimits } from '../protocol/watch-report.js'

interface ForkInit {
  readonly name: string
  readonly heapMiB: number
  readonly watch?: WatchLimits | undefined
  /** Arguments for Node that limit what the process can access. */
  readonly execArgv: readonly string[]
}

/** The main script of a host process: `child.ts` with all its imports, bundled by `scripts/bundle.mjs`. */
const childModule = fileURLToPath(new URL('../../dist/bundled/child.js', import.meta.url))

/** Whether a command line belongs to a host process, in any installation of Instar. */
export function isHostCommand(commandLine: readonly string[]): boolean {
  return commandLine.some(each => each.endsWith(join('dist', 'bundled', 'child.js')))
}

const stdio = ['ignore', 'pipe', 'pipe', 'ipc', 'pipe', 'pipe'] as const

const defaultWatch: WatchLimits = { stallMs: 10_000, memoryMiB: 1536 }

/**
 * Starts a host process, which then waits for its first message.
 *
 * @throws InstarError ProcessNotStarted
 */
export function forkHost({ name, heapMiB, watch = defaultWatch, execArgv }: ForkInit): ChildProcess {
  let why: unknown
  try {
    const child = fork(childModule, [watch.stallMs, watch.memoryMiB, heapMiB].map(String), {
      execPath: process.execPath,
      // Do not pass on the peer's arguments and environment, which can contain secrets. The host receives all that it needs in messages.
      execArgv: [`--max-old-space-size=${heapMiB}`, ...execArgv],
      env: { NODE_ENV: process.env['NODE_ENV'], TZ: process.env['TZ'], TMPDIR: process.env['TMPDIR'] },
      stdio: [...stdio, ...hideDescriptors(stdio.length)],
      serialization: 'advanced',
      // An unconfined host can start helper processes. With a process group of its own, they can be killed together with the host.
      detached: execArgv.length === 0
    })
    // If too many files are open, Node does not throw. It returns a child without `stdio`, although its types say otherwise.
    if ((child.stdio as unknown) !== undefined) return child
    child.on('error', () => undefined)
    why = new Error('too many files are open')
  } catch (thrown) {
    why = thrown
  }
  throw new InstarError(
    'ProcessNotStarted',
    `No process could be started for the host of ${name}: ${messageOf(why)}.`,
    {
      cause: why
    }
  )
}

import type { HostPlan } from '@instar/core'
import { isHeapFull, type ProcessExit } from '../protocol/process-exit.js'
import type { Running } from '../protocol/served-call.js'

const namedMax = 3

/** Says how a host process ended, and which methods were running. The sentence has no full stop. */
export function sentenceOf(exit: ProcessExit, plan: HostPlan, ran: readonly Running[]): string {
  const names = ran.slice(0, namedMax).map(runningName).join('; ')
  const more = ran.length > namedMax ? ` and ${ran.length - namedMax} more` : ''
  const during = names === '' ? '' : `, while ${names}${more} ran`
  return `${whatHappened(exit, plan)}${during}`
}

function runningName({ className, revision, method }: Running): string {
  return `${className} version ${revision}, ${method}`
}

function whatHappened(exit: ProcessExit, { limits }: HostPlan): string {
  const { watch, code, signal } = exit
  if (watch?.type === 'stalled') return `its event loop was blocked for ${watch.silentMs} ms, so it was killed`
  if (watch?.type === 'memory')
    return `it used ${watch.usedMiB} MiB of memory, more than its limit of ${watch.limitMiB} MiB, so it was killed`
  if (isHeapFull(exit)) return `it ran out of memory (a heap of ${limits.heapMiB} MiB)`
  const how = signal === null ? `it exited with code ${code ?? 'unknown'}` : `it was ended by ${signal}`
  const output = exit.reported ?? exit.lastStderr.trim().split('\n').at(-1) ?? ''
  return output === '' ? how : `${how}: ${output.split('\n')[0] ?? ''}`
}

import { CallError } from '@instar/formats'
import { encodeValue } from '../codec/index.js'
import type { HostRuntime } from '../host-runtime.js'
import type { HostCallRequest } from '../host-types.js'
import { runningRevisionPlaceholder, timerLimits } from '../timers/timer.js'

/** A due timer, with the call that runs it. */
export interface TimerCall {
  readonly name: string
  readonly isFlow: boolean
  readonly request: HostCallRequest
}

/** Runs timers as a peer does, until no timer is due. @throws CallError the first error that would make a peer retry */
export async function runDueTimers(host: HostRuntime, now: () => number): Promise<void> {
  const errors: unknown[] = []
  for (;;) {
    const { calls, nextMs } = await claimDueTimersAsCalls(host)
    if (nextMs > now()) break
    for (const { request, isFlow } of calls) {
      await host.call(request).catch((error: unknown) => {
        if (isFlow || !(error instanceof CallError) || error.code !== 'Failed') errors.push(error)
      })
    }
  }
  if (errors.length > 0) throw errors[0]
}

/**
 * Takes the due timers from the host, and returns the calls that run them. `nextMs` is the time at which to poll again.
 * @param underWay the names of the timers that are still running
 */
export async function claimDueTimersAsCalls(
  host: HostRuntime,
  underWay: readonly string[] = []
): Promise<{ readonly calls: readonly TimerCall[]; readonly nextMs: number }> {
  const facades = host.describe()
  const running = facades.find(each => each.role === 'object')?.revision ?? 1
  const taken = await host
    .timers()
    ?.takeDue([runningRevisionPlaceholder, ...facades.map(each => each.revision)], underWay)
  const calls = (taken?.due ?? []).map(({ name, method, caller, revision: asked }) => {
    const revision = asked === runningRevisionPlaceholder ? running : asked
    const call = { revision, version: revision, method, args: encodeValue(name), caller, seq: 0, doneBelow: 0 }
    const served = facades.find(each => each.revision === revision)?.methods.find(each => each.name === method)
    const isFlow = served?.kind === 'flow'
    const remainingMs = isFlow ? timerLimits.flowMsMax : timerLimits.callMsMax
    return { name, isFlow, request: { ...call, remainingMs, signal: new AbortController().signal } }
  })
  return { calls, nextMs: taken?.nextMs ?? Infinity }
}

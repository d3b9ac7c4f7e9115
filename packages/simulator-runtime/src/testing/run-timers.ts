import { CallError } from '@instar/core'
import { encodeValue } from '../codec/index.js'
import type { HostRuntime } from '../host-runtime.js'
import { anyRevision, timerLimits } from '../timers/timer.js'

/** Runs timers as a peer does, until no timer is due. @throws CallError the first error that would make a peer retry */
export async function runTimers(host: HostRuntime, now: () => number): Promise<void> {
  const facades = host.describe()
  const running = facades.find(each => each.role === 'object')?.revision ?? 1
  const { signal } = new AbortController()
  const errors: unknown[] = []
  for (;;) {
    const taken = await host.timers()?.takeDue([anyRevision, ...facades.map(each => each.revision)])
    if (taken === undefined || taken.nextMs > now()) break
    for (const { name, method, caller, revision: asked } of taken.due) {
      const revision = asked === anyRevision ? running : asked
      const call = { revision, version: revision, method, args: encodeValue(name), caller }
      const served = facades.find(each => each.revision === revision)?.methods.find(each => each.name === method)
      const isFlow = served?.kind === 'flow'
      const remainingMs = isFlow ? timerLimits.flowMsMax : timerLimits.callMsMax
      await host.call({ ...call, seq: 0, doneBelow: 0, remainingMs, signal }).catch((error: unknown) => {
        if (isFlow || !(error instanceof CallError) || error.code !== 'Failed') errors.push(error)
      })
    }
  }
  if (errors.length > 0) throw errors[0]
}

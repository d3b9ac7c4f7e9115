// The confined process that checks one release for `checkRelease`.

import { once } from 'node:events'
import { describeFailureOfConfinedCode, describeForbiddenActions, lockDown } from '@instar/sandbox/confinement'
import { isUnawaitedCallError } from '@instar/simulator-runtime/internal'
import type { ReleaseWorkerInit } from './check-release.js'
import { prepareRelease, runReleaseCheck, type ReleaseVerdict } from './release-checker.js'

const attempts = lockDown()
let verdict: ReleaseVerdict = { histories: 0 }

function send(next: ReleaseVerdict, then = (): void => undefined): void {
  verdict = next
  // A refused connection or file can cause any fault or result that a real peer would not have.
  const { histories } = verdict
  process.send?.(attempts.length === 0 ? verdict : { histories, obstacle: describeForbiddenActions(attempts) }, then)
}

// Exit explicitly, because timers of the modules could keep this process alive.
const end = (last = verdict): void => send(last, () => process.exit())
const fail = (thrown: unknown): void =>
  end(verdict.fault ? verdict : { ...verdict, obstacle: describeFailureOfConfinedCode(thrown, attempts) })
process.once('disconnect', () => process.exit()).once('uncaughtException', fail)
// Ignore the failure of a call to another peer that the author's code has not awaited. A real host ignores it too.
process.on('unhandledRejection', reason => {
  if (!isUnawaitedCallError(reason)) throw reason
})

const [{ modules, ...init }] = (await once(process, 'message')) as [ReleaseWorkerInit]
let copies = 0

async function load() {
  const copy = ++copies
  const defaults = (addresses: readonly string[]): Promise<unknown> =>
    Promise.all(addresses.map(async each => ((await import(`${each}?${copy}`)) as { default?: unknown }).default))
  type Given = Parameters<typeof prepareRelease>
  const versions = (await defaults(modules.versions)) as Given[0]
  return prepareRelease(versions, (await defaults(modules.specifications)) as Given[1], init.terms)
}

// The seed is fixed, so that a release gets the same verdict each time.
await runReleaseCheck({ ...init, seed: 1, load, onVerdict: send }).then(() => end(), fail)

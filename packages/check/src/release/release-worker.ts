// The confined process that checks one release for `checkRelease`.

import { mkdtemp } from 'node:fs/promises'
import { join } from 'node:path'
import { serveConfinedCheck, type CheckSession } from '@instar/sandbox/confinement'
import { isUnawaitedCallError } from '@instar/simulator-runtime/internal'
import { cacheKeyDerivations } from '../workers/key-derivations.js'
import type { ReleaseWorkerInit } from './check-release.js'
import { prepareRelease, runReleaseCheck, type ReleaseVerdict } from './release-checker.js'

async function check(
  { modules, ...init }: ReleaseWorkerInit,
  { importVersion, report, attempts }: CheckSession<ReleaseVerdict>
): Promise<ReleaseVerdict> {
  let copies = 0
  async function load() {
    const copy = ++copies
    const [versions, specifications]: [unknown[], unknown[]] = [[], []]
    for (const [i, url] of modules.versions.entries()) versions.push(await importVersion(i + 1, `${url}?${copy}`))
    for (const url of modules.specifications)
      specifications.push(((await import(`${url}?${copy}`)) as { default?: unknown }).default)
    type Given = Parameters<typeof prepareRelease>
    return prepareRelease(versions as unknown as Given[0], specifications as Given[1], init.terms)
  }
  // An earlier attempt may have left its states behind.
  const folder = await mkdtemp(join(init.folder, 'attempt-'))
  // The seed is fixed, so that a release gets the same verdict each time.
  return { ...(await runReleaseCheck({ ...init, folder, seed: 1, load, onVerdict: report })), attempts }
}

cacheKeyDerivations()
// Ignore the failure of a call to another peer that the author's code has not awaited. A real host ignores it too.
await serveConfinedCheck(check, isUnawaitedCallError)

import { InstarError, type ReverseStep, type StateMeta } from '@instar/core'
import { reverseMapping } from '../build/state-mapping.js'
import { withCopyOf } from '../directory/copy-directory.js'
import { syncTree } from '../directory/directories.js'
import { migration, startProgram, write, type ApplyPlanInit } from './step.js'
import { View } from '../state/view.js'
import { initialState } from '../state/initial-state.js'
import type { ReverseCode } from '../code/load-code.js'
import type { StoredMeta } from '../state/meta.js'
import { listSpaces, notesPrefixOf, prefixOf, spaceNamer } from '../state/spaces.js'
import { entryByEntry, runTransform, statesOf, transformDirectories, viewOf, type TransformWork } from './transform.js'
import { markUnique } from '../state/set-aside.js'

/**
 * Rolls back one version (§8). The upgrade's reverse transform reads the new state and builds the old state separately. One synced batch
 * then makes the old state current. If the process is killed before this batch, the next start runs the transform again (R13).
 */
export async function runReverseStep(init: ApplyPlanInit, step: ReverseStep, stored: StoredMeta): Promise<StoredMeta> {
  const code = init.code.reverse.get(step.from)
  if (code === undefined)
    throw new InstarError(
      'HostFailed',
      `Version ${step.from} has no reverse transform, so the peer cannot roll back from it.`
    )
  const { before: _before, prepared: _prepared, ...meta } = stored.meta
  const generation = meta.generation + 1
  const made = spaceNamer(generation, init.random)('object', step.toRevision)
  const work =
    step.program?.reverse === undefined
      ? await workOf(init, step, code, meta, made)
      : migration(init, { action: 'reverse', version: step.from, from: meta.spaces.object, to: made })
  const name = `version ${step.to} of ${init.plan.className}, back from version ${step.from},`
  await runTransform(init, step.to, name, work)
  const { [String(step.toRevision)]: _isTheObject, ...past } = meta.spaces.past
  const spaces = { ...meta.spaces, object: made, past: step.fromRevision === step.toRevision ? meta.spaces.past : past }
  const back = { ...meta, current: step.to, chainId: step.chainId, revision: step.toRevision, generation, spaces }
  await startProgram(init, back, meta)
  const left = listSpaces(meta.spaces).filter(space => !listSpaces(spaces).includes(space))
  const taken = await write(init, { className: init.plan.className, meta: markUnique(back, left, step.from) })
  init.onProgress({ stage: 'transformed', to: step.to })
  return taken
}

async function workOf(
  init: ApplyPlanInit,
  step: ReverseStep,
  code: ReverseCode,
  { spaces }: StateMeta,
  made: string
): Promise<TransformWork> {
  const pastSpace = step.fromRevision === step.toRevision ? undefined : spaces.past[step.toRevision]
  const past = prefixOf(pastSpace ?? `${made}.none`)
  if (code.entries !== undefined) {
    const prefixes = { new: prefixOf(spaces.object), past, old: prefixOf(made), notes: notesPrefixOf(made) }
    return entryByEntry(
      reverseMapping(code.entries, prefixes, await initialState(init.db, code.initialize, prefixes.old))
    )
  }
  const ownsFiles = init.code.object.directory !== undefined
  const { old: newDirectory, new: oldDirectory } = await transformDirectories(init, spaces.object, made, ownsFiles)
  return async ({ old: access, built, signal }) => {
    const others = { pastState: new View(access, past), signal }
    await withCopyOf(newDirectory, signal, async copy =>
      code.transform?.(statesOf(oldDirectory ?? viewOf(built, made), copy ?? viewOf(access, spaces.object), others))
    )
    if (oldDirectory !== undefined) await syncTree(oldDirectory, signal)
  }
}

import { InstarError, type StateMeta, type UpgradeStep } from '@instar/core'
import { twinMapping, stepMapping } from '../build/state-mapping.js'
import { takesSnapshot } from '../directory/data-folder.js'
import { findDirectory } from '../directory/directories.js'
import { migration, startProgram, type ApplyPlanInit, write } from './step.js'
import { upgraded } from './take-over.js'
import { initialState } from '../state/initial-state.js'
import type { StepCode } from '../code/load-code.js'
import type { StoredMeta } from '../state/meta.js'
import { copyStatesForRollback } from './copy-for-rollback.js'
import { notesPrefixOf, prefixOf, spaceNamer } from '../state/spaces.js'
import { entryByEntry, runTransform, transformDirectories, whole, type TransformWork } from './transform.js'
import { unmarkUnique } from '../state/set-aside.js'

/**
 * Runs one upgrade step, and stores its changes and a `meta` record in one batch. Returns the record that describes the new state.
 *
 * @param record returns the record to store. Only the last step's record puts the new state into use.
 */
export async function runUpgradeStep(
  init: ApplyPlanInit,
  step: UpgradeStep,
  stored: StoredMeta,
  record: (taken: StoredMeta) => StoredMeta
): Promise<StoredMeta> {
  const { plan } = init
  const code = init.code.steps.get(step.to)
  const isTwin = code?.map !== undefined
  const { prepared, ...found } = stored.meta
  // A twin upgrade usually needs no transform here, because the new state was built when the peer began to serve the new version (§8).
  const meta = (isTwin ? upgraded(found, step) : undefined) ?? (await built(init, step, code, found, prepared))
  const { current, chainId, revision, spaces } = found
  const here = { current, chainId, revision, spaces }
  // Choose the state to keep for rollback. A multi-step upgrade keeps the copy from before its first step. A leftover copy from an earlier
  // upgrade is replaced.
  const before = plan.rollback?.by === 'copy' && found.before?.current === plan.rollback.to ? found.before : here
  // An exact rollback needs no snapshot. The operator needs one if the old version turns out to misread the files.
  const keepsFiles = code?.ownsFiles === true && takesSnapshot(plan, step.from)
  const taken: StoredMeta = {
    className: code?.className ?? stored.className,
    meta:
      plan.rollback?.by === 'copy'
        ? { ...(await copyStatesForRollback(init, meta, before.spaces)), before }
        : withoutBefore(
            keepsFiles ? await copyStatesForRollback(init, meta, { ...spaces, past: {}, future: {} }) : meta
          )
  }
  await startProgram(init, taken.meta, found)
  await write(init, record(taken))
  if (step.transform !== 'none' || step.program !== undefined) init.onProgress({ stage: 'transformed', to: step.to })
  await init.rehearsal?.onStep?.(step, found, taken.meta)
  return taken
}

/**
 * Builds the new state for one step of an upgrade, while calls wait. Uses a state that was built in advance, if there is one. Returns the
 * record that describes the result.
 */
async function built(
  init: ApplyPlanInit,
  step: UpgradeStep,
  code: StepCode | undefined,
  meta: StateMeta,
  prepared: StateMeta['prepared']
): Promise<StateMeta> {
  const generation = meta.generation + 1
  const name = spaceNamer(generation, init.random)
  // The previous process has built this state in advance, and no call has changed anything since.
  const isPrepared = code?.entries !== undefined && prepared?.chainId === step.chainId
  const made = isPrepared
    ? prepared
    : { object: name('object', step.toRevision), past: name('past', step.fromRevision) }
  const work = await workOf(init, step, code, meta, made)
  if (work !== undefined && !isPrepared)
    await runTransform(init, step.to, `version ${step.to} of ${init.plan.className}`, work)
  const isSameContract = step.fromRevision === step.toRevision
  const { [String(step.toRevision)]: used, ...future } = meta.spaces.future
  // After a twin upgrade, the old version is still served from the old object's state.
  const past = code?.map === undefined ? made.past : meta.spaces.object
  return {
    ...unmarkUnique(meta, used),
    current: step.to,
    chainId: step.chainId,
    revision: step.toRevision,
    generation,
    spaces: {
      object: work === undefined ? meta.spaces.object : made.object,
      past:
        isSameContract || work === undefined
          ? meta.spaces.past
          : { ...meta.spaces.past, [String(step.fromRevision)]: past },
      future: isSameContract ? meta.spaces.future : future
    }
  }
}

async function workOf(
  init: ApplyPlanInit,
  step: UpgradeStep,
  code: StepCode | undefined,
  { spaces }: StateMeta,
  made: { readonly object: string; readonly past: string }
): Promise<TransformWork | undefined> {
  const { db, directory } = init
  if (code?.map !== undefined) {
    const prefixes = { old: prefixOf(spaces.object), new: prefixOf(made.object), notes: notesPrefixOf(made.object) }
    return entryByEntry(twinMapping(code.map, prefixes, await initialState(db, code.initialize, prefixes.new)))
  }
  if (code?.entries !== undefined)
    return entryByEntry(await stepMapping(db, { ...code, entries: code.entries }, step, spaces, made))
  const old = await findDirectory(directory, spaces.object)
  if (isMigration(init, step, old))
    return migration(init, { action: 'migrate', version: step.to, from: spaces.object, to: made.object })
  const ownsFiles = code?.ownsFiles ?? old !== undefined
  if (code?.transform === undefined) {
    if (ownsFiles === (old !== undefined)) return undefined
    throw new InstarError(
      'TransformFailed',
      `Version ${step.to} keeps its state in ${ownsFiles ? 'files' : 'managed state'}, but the version before does not. The upgrade needs a transform.`
    )
  }
  const future = spaces.future[step.toRevision] ?? `${made.object}.none`
  const directories = await transformDirectories(init, spaces.object, made.object, ownsFiles)
  return whole(code.transform, { old: spaces.object, future, new: made.object, past: made.past }, directories)
}

/**
 * Whether the peer takes a snapshot of a program's files (and migrates them) for an upgrade step. It does so even without a migration,
 * because the new program may change the files and then fail. A replicated program never gets a snapshot.
 */
function isMigration(
  { programs }: ApplyPlanInit,
  { program, transform }: UpgradeStep,
  old: string | undefined
): boolean {
  if (program === undefined || program.replicated === true || old === undefined) return false
  return transform === 'none' || program.migrate !== undefined || programs === undefined
}

function withoutBefore({ before: _dropped, ...meta }: StateMeta): StateMeta {
  return meta
}

// A mount is stored as the value `mount.[<process>.]<label>=<source>:<target>[:rw]`. The user identifies a mount by its target and its
// process. The CLI generates the label.

import { basename, isAbsolute, resolve } from 'node:path'
import { InstarError, listProgramProcesses, sandboxReleasePath } from '@instar/formats'
import type { StoredMount } from '@instar/node'
import type { ConfigChange } from '@instar/node/control'
import { assertHasProgram, assertProcessDeclared, type ReleasesToValidateAgainst } from './releases.js'

/**
 * Returns the configuration change that adds a mount, or replaces the mount with the same target and process. The peer validates the source
 * path.
 * @throws InstarError BadInput
 */
export function planMount(
  releases: ReleasesToValidateAgainst,
  mounts: readonly StoredMount[],
  wanted: Omit<StoredMount, 'name'>
): ConfigChange {
  const { source, process, isWritable } = wanted
  const target = normalizeMountTarget(wanted.target)
  const withColon = [source, target].find(path => path.includes(':'))
  if (withColon !== undefined)
    throw new InstarError(
      'BadInput',
      `The path ${withColon} has a colon: give two paths without one, and add --writable to allow writes.`
    )
  if (process === undefined) assertHasProgram(releases)
  else assertProcessDeclared(releases, process)

  const atTarget = mounts.filter(each => each.target === target)
  const conflicting = atTarget.find(each => (each.process === undefined) !== (process === undefined))
  if (conflicting !== undefined)
    throw new InstarError(
      'BadInput',
      `${target} has a mount ${describeMountScope(conflicting.process)} already: choose another path, or first run ${toRemoveCommand(conflicting)}.`
    )
  if (!atTarget.some(each => each.process === process)) assertMountHidesNoData(releases, target, process)
  const [name = chooseMountKey(mounts, target, process), ...unset] = atTarget
    .filter(each => each.process === process)
    .map(each => each.name)
  return { set: { [name]: `${source}:${target}${isWritable ? ':rw' : ''}` }, unset }
}

/** Returns the configuration change that removes a mount. @throws InstarError BadInput */
export function planUnmount(mounts: readonly StoredMount[], path: string, process: string | undefined): ConfigChange {
  const target = normalizeMountTarget(path)
  const unset = mounts.filter(each => each.target === target && each.process === process).map(each => each.name)
  if (unset.length > 0) return { unset }
  const similar = mounts.find(each => each.target === target || each.source === target)
  const remedy = similar
    ? `for the mount of ${similar.source}, run ${toRemoveCommand(similar)}`
    : 'instar service mount list shows the mounts'
  throw new InstarError('BadInput', `This peer has no mount at ${target} ${describeMountScope(process)}: ${remedy}.`)
}

/** Describes which processes get a mount, such as "for web" or "for all processes". */
export function describeMountScope(process: string | undefined): string {
  return `for ${process ?? 'all processes'}`
}

/**
 * Throws if a mount's target is exactly the path of the release or of a writable volume, because the mount would hide those files. A mount
 * below such a path, or over a read-only volume, is allowed because it can be intentional. A mount on a parent folder is allowed because it
 * hides neither the release nor a volume.
 */
function assertMountHidesNoData(
  releases: ReleasesToValidateAgainst,
  target: string,
  process: string | undefined
): void {
  if (target === sandboxReleasePath)
    throw new InstarError(
      'BadInput',
      `A mount at ${target} would hide the files of every release: choose another path.`
    )
  const processes = releases === 'unchecked' ? [] : releases.flatMap(each => listProgramProcesses(each.program))
  for (const { name, image } of processes.filter(each => each.name === (process ?? each.name))) {
    const { volume, readOnly } = image?.mounts?.[target] ?? {}
    if (volume === undefined || readOnly === true) continue
    const other = volume === 'data' ? '' : `, or give the volume your folder with instar service volume bind ${volume}`
    throw new InstarError(
      'BadInput',
      `A mount at ${target} would hide the volume ${volume} from ${name}, so rollbacks and backups would miss its writes: choose another path${other}.`
    )
  }
}

function toRemoveCommand({ target, process }: StoredMount): string {
  const word = /^[\w/.-]+$/.test(target) ? target : `'${target.replaceAll("'", String.raw`'\''`)}'`
  return `instar service mount remove ${word}${process === undefined ? '' : ` --process ${process}`}`
}

function normalizeMountTarget(path: string): string {
  if (isAbsolute(path) && resolve(path) !== '/') return resolve(path)
  throw new InstarError(
    'BadInput',
    `${path} cannot be the target of a mount: write an absolute path below /, such as /photos.`
  )
}

function chooseMountKey(mounts: readonly StoredMount[], target: string, process: string | undefined): string {
  const label = /[A-Za-z]\w{0,49}/.exec(basename(target))?.[0] ?? 'path'
  const first = process === undefined ? `mount.${label}` : `mount.${process}.${label}`
  for (let count = 1; ; count++) {
    const name = count === 1 ? first : `${first}_${count}`
    if (mounts.every(each => each.name !== name)) return name
  }
}

// The operator's choices for a folder volume are stored as the values `kept.<volume>=yes` and `folder.<volume>=<path>`.

import { join } from 'node:path'
import { InstarError, listDatabaseVolumes, listFolderVolumes } from '@instar/formats'
import type { ConfigChange } from '@instar/node/control'
import {
  assertNameDeclared,
  collectDeclaredNames,
  type ProgramRelease,
  type ReleasesToValidateAgainst
} from './releases.js'
import { listNamesWithKeyPrefix, toSettingKey, type SettingValues } from './setting-keys.js'

interface ListedVolume {
  readonly name: string
  readonly kind: string
  /** The versions that declare the volume. Empty if it appears only in the operator's settings. */
  readonly declaredBy: readonly number[]
  readonly isKeptByOperator: boolean
  /** The versions that declare the volume as kept. */
  readonly keptByVersions: readonly number[]
  /** The volume's folder on this machine. Undefined for a database, whose address is a secret. */
  readonly folder: string | undefined
}

/**
 * Lists the volumes that the releases declare, and then those that appear only in the operator's settings.
 * @param directory the parent folder of volumes that are not bound to another folder
 */
export function listVolumes(
  releases: readonly ProgramRelease[],
  values: SettingValues,
  directory: string
): ListedVolume[] {
  const declared = collectDeclaredNames(releases, ({ volumes = {} }) => Object.keys(volumes))
  return [...new Set([...declared, ...listNamesWithKeyPrefix(['kept', 'folder'], values)])].map(name => {
    const declaring = releases.filter(({ program }) => Object.hasOwn(program.volumes ?? {}, name))
    const kind = declaring[0]?.program.volumes?.[name]?.kind ?? 'folder'
    return {
      name,
      kind,
      declaredBy: declaring.map(each => each.version),
      isKeptByOperator: `kept.${name}` in values,
      keptByVersions: listVersionsDeclaringVolumeKept(releases, name),
      folder: kind === 'folder' ? (values[`folder.${name}`] ?? join(directory, name, 'data')) : undefined
    }
  })
}

/** Lists the versions that declare a volume as kept. */
export function listVersionsDeclaringVolumeKept(releases: readonly ProgramRelease[], name: string): number[] {
  return releases
    .filter(
      ({ program }) =>
        listFolderVolumes(program).includes(name) && !listFolderVolumes(program, 'rolled back').includes(name)
    )
    .map(each => each.version)
}

/** Returns the configuration change that marks a volume as kept, so that rollbacks and backups omit it. @throws InstarError BadInput */
export function planMarkingVolumeAsKept(releases: ReleasesToValidateAgainst, name: string): ConfigChange {
  if (name === 'data') throw new InstarError('BadInput', 'The data folder cannot be kept: name another volume.')
  assertFolderVolume(releases, name)
  return { set: { [toSettingKey('kept', name)]: 'yes' } }
}

/** Returns the configuration change that removes the operator's `kept` mark from a volume. @throws InstarError BadInput */
export function planUnmarkingVolumeAsKept(
  releases: readonly ProgramRelease[],
  values: SettingValues,
  name: string
): ConfigChange {
  if (`kept.${name}` in values) return { unset: [`kept.${name}`] }
  const [version] = listVersionsDeclaringVolumeKept(releases, name)
  throw new InstarError(
    'BadInput',
    version === undefined
      ? `This peer keeps no volume ${name}: instar service volume list shows the kept ones.`
      : `Version ${version} itself declares ${name} as kept: ask its authors for a release with --volume ${name}:folder.`
  )
}

/** Returns the configuration change that binds a volume to a folder. The peer validates the folder. @throws InstarError BadInput */
export function planVolumeBinding(releases: ReleasesToValidateAgainst, name: string, folder: string): ConfigChange {
  if (name === 'data')
    throw new InstarError(
      'BadInput',
      'The data folder never moves: choose it with --adopt when you create or join a network.'
    )
  assertFolderVolume(releases, name)
  return { set: { [toSettingKey('folder', name)]: folder } }
}

/**
 * Returns the configuration change that removes a volume's binding, so that it uses its default folder in the peer's directory.
 * @throws InstarError BadInput
 */
export function planVolumeUnbinding(values: SettingValues, name: string): ConfigChange {
  if (`folder.${name}` in values) return { unset: [`folder.${name}`] }
  throw new InstarError(
    'BadInput',
    `This peer has bound no volume ${name} to a folder: instar service volume list shows the folders.`
  )
}

function assertFolderVolume(releases: ReleasesToValidateAgainst, name: string): void {
  if (releases === 'unchecked' || collectDeclaredNames(releases, listFolderVolumes).includes(name)) return
  if (releases.some(({ program }) => listDatabaseVolumes(program).some(([each]) => each === name)))
    throw new InstarError(
      'BadInput',
      `The volume ${name} is a database: bind it as own or shared with instar service config --set database.${name}.`
    )
  assertNameDeclared(releases, listFolderVolumes, name, `The program has no volume ${name}`)
}

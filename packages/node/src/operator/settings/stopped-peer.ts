import { grantNamePattern, InstarError, maybeParseJson } from '@instar/formats'
import { dataPaths, pathExists } from '@instar/disk'
import { extractProcessName, type FolderAdoption, listOperatorMounts } from '@instar/driver'
import { openDataDirectory } from '@instar/network/store'
import { type DriverOptions, loadServiceFiles } from '../../plugins.js'
import { loadTextOrEmpty } from '../../storage/launcher-files.js'
import type { ConfigChange, ConfigReport } from '../schema/service-config.js'
import { ServiceConfigFile } from './config-file.js'
import { listSigningKeyFolders } from './key-folders.js'
import { applyPeerSettings, type StoredConfig } from './stored-config.js'

/**
 * Applies an optional change to a stopped peer's configuration, and then lists the values. The peer validates them at its next start.
 *
 * @throws InstarError BadInput, BadConfig, DataDirectoryInUse, DiskFull, AccessDenied
 */
export async function configureStoppedPeer(
  dataDirectory: string,
  change?: ConfigChange,
  options: DriverOptions = {}
): Promise<ConfigReport> {
  await assertDirectoryHasPeer(dataDirectory)
  return configureStoppedOrNewPeer(dataDirectory, change, options)
}

/** Throws unless a data directory contains a peer's identity key. @throws InstarError BadInput if the directory has no peer */
export async function assertDirectoryHasPeer(dataDirectory: string): Promise<void> {
  if (!(await pathExists(dataPaths(dataDirectory).identityKey)))
    throw new InstarError(
      'BadInput',
      `${dataDirectory} holds no peer: create or join a network first, or choose another directory with --data.`
    )
}

/** A mount that the operator has added. */
export interface StoredMount {
  /** The name of the configuration value that defines this mount. */
  readonly name: string
  readonly source: string
  readonly target: string
  /** The process that has this mount. Undefined if all processes have it. */
  readonly process: string | undefined
  readonly isWritable: boolean
}

/** The operator's settings for a program. These are the configuration values that are not secret. */
export interface StoredProgramSettings {
  /**
   * The values that give the program extra rights in the sandbox, that mark volumes as never copied (`kept`), or that set the location of a
   * folder or the address of an endpoint.
   */
  readonly values: Readonly<Record<string, string>>
  readonly mounts: readonly StoredMount[]
}

/**
 * Reads a peer's settings for its program. This is safe while the peer is running, because the peer replaces the file atomically.
 * @throws InstarError BadInput, BadConfig
 */
export async function loadProgramSettings(dataDirectory: string): Promise<StoredProgramSettings> {
  await assertDirectoryHasPeer(dataDirectory)
  const { values } = await ServiceConfigFile.open(dataPaths(dataDirectory).serviceConfig)
  return {
    values: Object.fromEntries(
      Object.entries(values).filter(([name]) => /^(grant|kept|folder|endpoint|port)\./.test(name))
    ),
    mounts: listOperatorMounts(values).map(({ name, from, to, isWritable }) => ({
      name,
      source: from,
      target: to,
      process: extractProcessName(name),
      isWritable
    }))
  }
}

/** Like {@link configureStoppedPeer}, but also for a directory in which no peer has run yet. */
export async function configureStoppedOrNewPeer(
  dataDirectory: string,
  change?: ConfigChange,
  options: DriverOptions = {}
): Promise<ConfigReport> {
  const paths = dataPaths(dataDirectory)
  const locked = change === undefined || change.dryRun === true ? undefined : await openDataDirectory(dataDirectory)
  try {
    const file = await ServiceConfigFile.open(paths.serviceConfig)
    const values = file.previewChange(change ?? {})
    const files = await loadServiceFiles(options, { ...paths, keys: listSigningKeyFolders(paths.root) }, file.values)
    files.assertPathsUsable(change?.set ?? {}, values)
    if (locked !== undefined) await file.write(values)
    return { names: file.names(), pending: 'The peer is not running. It checks the values when it starts.' }
  } finally {
    await locked?.close()
  }
}

/**
 * Adopts the folders of an existing service for a peer that has no state yet. `data`, if given, becomes the data folder. The other folders
 * become volumes.
 * @throws InstarError BadInput, BadConfig, DiskFull, AccessDenied
 */
export async function adoptFolders(
  dataDirectory: string,
  data: string | undefined,
  how: FolderAdoption & DriverOptions
): Promise<void> {
  const paths = dataPaths(dataDirectory)
  const file = await ServiceConfigFile.open(paths.serviceConfig)
  const named = Object.entries(how.volumes).map(([name, folder]) => [`folder.${name}`, folder] as const)
  const values = file.previewChange({ set: Object.fromEntries(named) })
  const files = await loadServiceFiles(how, { ...paths, keys: listSigningKeyFolders(paths.root) }, file.values)
  await files.adopt(data, values, how)
  if (named.length > 0) await file.write(values)
}

/** Lists the folders in which a peer keeps data, beginning with its own directory. @throws InstarError BadConfig, StateDamaged */
export async function listWritableFolders(dataDirectory: string, options: DriverOptions = {}): Promise<string[]> {
  const paths = dataPaths(dataDirectory)
  const { values } = await ServiceConfigFile.open(paths.serviceConfig)
  return [paths.root, ...(await loadServiceFiles(options, paths, values)).listWritableFolders()]
}

/**
 * Returns the paths and devices that the service may access, after applying the `--set` arguments in `settings`. Parses only the sandbox
 * fields of `config.json`, because a later release of Instar may have added fields that this release would reject.
 */
export async function loadGrantedPaths(
  dataDirectory: string,
  settings: readonly string[] = []
): Promise<Record<'read' | 'write' | 'devices', readonly string[]>> {
  const stored = maybeParseJson(await loadTextOrEmpty(dataPaths(dataDirectory).config)) as StoredConfig | undefined
  const { read, write } = stored?.sandbox || {}
  const { sandbox } = applyPeerSettings(
    { sandbox: { read, write } },
    settings.filter(each => /^sandbox[.=]/.test(each))
  )
  const granted = sandbox || {}
  const { values } = await ServiceConfigFile.open(dataPaths(dataDirectory).serviceConfig)
  const mounted = (isWritable: boolean) =>
    listOperatorMounts(values).flatMap(each => (each.isWritable === isWritable ? each.from : []))
  return {
    read: [...(granted.read ?? []), ...mounted(false)],
    write: [...(granted.write ?? []), ...mounted(true)],
    devices: Object.keys(values).flatMap(name => grantNamePattern.exec(name)?.[2]?.match(/^\/.*/) ?? [])
  }
}

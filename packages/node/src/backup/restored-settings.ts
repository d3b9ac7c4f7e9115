// A restore must not bring back access that the operator has removed since the backup. So a restore over an existing peer keeps all current
// settings of the peer itself. It also keeps those configuration values of the service that control access, such as endpoints and mounts.
// The service's other values come from the backup, because the restored data may depend on them.

import { existsSync } from 'node:fs'
import { copyFile, readFile } from 'node:fs/promises'
import { isDeepStrictEqual } from 'node:util'
import { carryOverOperatorRestrictions } from '@instar/core'
import {
  configKeyPrefixForEnvFilePath,
  ignoreMissingFile,
  maybeParseJson,
  toDatabaseBinding,
  useAndClose
} from '@instar/formats'
import { replaceFileAtomically, type DataPaths } from '@instar/disk'
import { toJournalRecord } from '../engine/engine.js'
import { readStoredOperatorRestrictions } from '../engine/stored-stops.js'
import { Journal } from '../storage/journal.js'
import type { BackupMetadata } from './copy-peer.js'

/**
 * The names of the settings and configuration values that differ between a backup and the existing peer that the restore overwrites. The
 * settings in `staying` keep their current values. The settings in `returning` are reset to the backup's values.
 */
export interface BackupSettingDifferences {
  readonly staying: readonly string[]
  readonly returning: readonly string[]
  /** One sentence for each volume whose location the restore changes. */
  readonly rebound: readonly string[]
  /**
   * The databases that the backup does not cover, although only this peer's program uses them. The restore leaves these databases
   * unchanged, because the peer cannot know which of their rows existed at the time of the backup (R26).
   */
  readonly uncoveredDatabases: readonly string[]
}

/**
 * Writes the current settings that must survive a restore into the unpacked backup. Returns how the backup's settings differed, and which
 * volumes to restore. A volume is not restored if the operator has marked it as `kept` since the backup, because such volumes are never
 * copied.
 */
export async function mergeRestoredSettings(
  present: DataPaths,
  unpacked: DataPaths,
  { volumes: all = [], databases = [] }: BackupMetadata
): Promise<BackupSettingDifferences & Pick<BackupMetadata, 'volumes'>> {
  const [settings, oldSettings] = [await loadJsonObject(present.config), await loadJsonObject(unpacked.config)]
  if (settings?.['network'] === undefined)
    return { staying: await carryOverPolicy(present, unpacked), returning: [], rebound: [], uncoveredDatabases: [] }
  const [values = {}, old = {}] = [
    await loadJsonObject(present.serviceConfig),
    await loadJsonObject(unpacked.serviceConfig)
  ]
  const volumes = all.filter(each => values[`kept.${each.volume}`] === undefined)
  const stays = (name: string): boolean =>
    name.startsWith('folder.')
      ? !volumes.some(each => name === `folder.${each.volume}`)
      : /^(endpoint|port|grant|mount|kept)\./.test(name)
  const { true: staying = [], false: returning = [] } = Object.groupBy(
    new Set(listDifferences(values, old).map(name => name.replace(configKeyPrefixForEnvFilePath, ''))),
    name => `${stays(name)}`
  )
  const merged = { ...old, ...Object.fromEntries(staying.map(name => [name, values[name]])) }
  await replaceFileAtomically(unpacked.serviceConfig, `${JSON.stringify(merged, undefined, 2)}\n`, 0o600)
  for (const name of ['config', 'sandboxed'] as const)
    if (existsSync(present[name])) await copyFile(present[name], unpacked[name])
  const formatLocation = (path: unknown): string => (typeof path === 'string' ? path : "the peer's directory")
  const rebound = returning
    .filter(name => name.startsWith('folder.'))
    .map(name => `${name} returns from ${formatLocation(values[name])} to ${formatLocation(old[name])}.`)
  const own = [...listDifferences(settings, oldSettings), ...(await carryOverPolicy(present, unpacked))]
  const uncoveredDatabases = listOwnDatabases(values).filter(name => !databases.includes(name))
  return { volumes, staying: [...own, ...staying], returning, rebound, uncoveredDatabases }
}

function listOwnDatabases(values: Readonly<Record<string, unknown>>): string[] {
  return Object.entries(values)
    .filter(([name, value]) => name.startsWith('database.') && toDatabaseBinding(String(value))?.isOwn === true)
    .map(([name]) => name.slice('database.'.length))
}

/**
 * Appends the operator's current policy and holds to the journal of an unpacked backup. Returns the names of the policy rules that differ
 * from the backup's rules.
 */
async function carryOverPolicy(present: DataPaths, unpacked: DataPaths): Promise<string[]> {
  const old = await readStoredOperatorRestrictions(unpacked)
  const entries = carryOverOperatorRestrictions(await readStoredOperatorRestrictions(present), old)
  if (entries.length > 0)
    await useAndClose(await Journal.open(unpacked.journal), journal => journal.append(entries.map(toJournalRecord)))
  const [before, after = before] = [old.journal, entries].map(list => list.findLast(each => each.type === 'policy'))
  return listDifferences({ policy: before?.set }, { policy: after?.set })
}

/**
 * Reads a JSON object from a file. Returns undefined if the file is missing or damaged. The object is not validated, because a later
 * release may have written it.
 */
export async function loadJsonObject(path: string): Promise<Record<string, unknown> | undefined> {
  return maybeParseJson((await readFile(path, 'utf8').catch(ignoreMissingFile)) ?? '') as
    | Record<string, unknown>
    | undefined
}

function listDifferences(one: object = {}, other: object = {}): string[] {
  return Object.keys({ ...one, ...other }).flatMap(name => {
    const pair = [one, other].map((each): unknown => Reflect.get(each, name))
    if (pair.every(each => each === undefined || each?.constructor === Object))
      return listDifferences(...(pair as object[])).map(inner => `${name}.${inner}`)
    return isDeepStrictEqual(pair[0], pair[1]) ? [] : name
  })
}

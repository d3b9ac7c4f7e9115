import { isAbsolute, resolve } from 'node:path'
import { InstarError } from '@instar/formats'
import type { StoredProgramSettings } from '@instar/node'
import { configNamePattern } from '@instar/node/control'

/** A peer's stored configuration values, by key, without the secret ones. */
export type SettingValues = StoredProgramSettings['values']

/** Lists the names of volumes or endpoints that appear in a stored key `<prefix>.<name>` with one of these prefixes. */
export function listNamesWithKeyPrefix(prefixes: readonly string[], values: SettingValues): string[] {
  return Object.keys(values).flatMap(key => {
    const [prefix = '', name = ''] = key.split('.')
    return prefixes.includes(prefix) ? name : []
  })
}

/** Returns the configuration key `<prefix>.<name>` for a volume or an endpoint. @throws InstarError BadInput if that is not a valid key */
export function toSettingKey(prefix: string, name: string): string {
  if (configNamePattern.test(`${prefix}.${name}`)) return `${prefix}.${name}`
  throw new InstarError(
    'BadInput',
    `No release can declare ${name}: write a letter, and then letters, digits or underscores.`
  )
}

/** Normalises a path of this machine. @throws InstarError BadInput if it is relative */
export function normalizeAbsolutePath(path: string, cwd: string): string {
  if (isAbsolute(path)) return resolve(path)
  throw new InstarError(
    'BadInput',
    `${path} is a relative path: write the absolute path, such as ${resolve(cwd, path)}.`
  )
}

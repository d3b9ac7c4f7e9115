import { existsSync } from 'node:fs'
import { dirname, resolve } from 'node:path'

/** Lists the known folders with signing keys, for the peer whose data directory is `root`. */
export function listSigningKeyFolders(root: string, onlineKeys?: string): string[] {
  // By default, `network create` puts the keys into the current folder, beside the peer's directory.
  const usual = ['.', dirname(root)].map(each => resolve(each, '.instar-keys')).filter(existsSync)
  return [...usual, onlineKeys, process.env['INSTAR_KEYS']].filter(each => each !== undefined)
}

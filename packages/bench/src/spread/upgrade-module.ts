import { randomBytes } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { fixture } from '../fixture.js'

const upgrade = fixture('bench-upgrade')

/**
 * Writes an upgrade module whose bundle contains about this many random bytes. They are random so that no peer
 * already has a part of the bundle.
 *
 * @returns the path of the module
 */
export async function writeUpgradeModule(directory: string, name: string, bytes: number): Promise<string> {
  const path = join(directory, `${name}.mjs`)
  const ballast = randomBytes(Math.ceil(bytes / 2)).toString('hex')
  await writeFile(path, `export { default } from ${JSON.stringify(upgrade)}\nexport const ballast = '${ballast}'\n`)
  return path
}

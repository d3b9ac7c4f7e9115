// Shared set-up and helpers for the tests of large bundles.

import { randomBytes } from 'node:crypto'
import { mkdir, readdir, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { readBundle } from '@instar/bundler'
import { type BundleManifest, computeBundleId } from '@instar/formats'
import type { LocalPeer } from '@instar/cli/testing'
import { expect } from 'vitest'
import { modules } from '../fixtures/faulty/modules.js'
import { createNetwork, network } from '../fixtures/network.js'

/** Writes the module of a large version 2. It contains random data, which cannot be compressed or removed as unused. */
export async function writeLargeUpgrade(megabytes: number): Promise<string> {
  const folder = join(network.directory, 'large')
  // A module can import only packages that are installed beside it, so add a link to this repository.
  await mkdir(join(folder, 'node_modules'), { recursive: true })
  await symlink(join(import.meta.dirname, '../..'), join(folder, 'node_modules/instar'))
  const path = join(folder, 'large.ts')
  const ballast = randomBytes(megabytes * 512 * 1024).toString('hex')
  await writeFile(
    path,
    `import colorSet from '${modules.colorSet}'\nconst ballast = '${ballast}'\n` +
      `export default { ...colorSet, ballast: ballast.length }\n`
  )
  return path
}

export async function readBuiltBundle(
  folder: string
): Promise<{ id: string; manifest: BundleManifest; files: ReadonlyMap<string, Uint8Array> }> {
  const [id] = await readdir(join(folder, 'bundles'))
  const { manifest, files } = await readBundle(join(folder, 'bundles', id!))
  expect(computeBundleId(manifest)).toBe(id)
  return { id: id!, manifest, files }
}

export async function startPeers(names: readonly string[]): Promise<readonly LocalPeer[]> {
  await createNetwork({ classes: [modules.intSet] })
  const peers = await network.startPeers(names)
  await Promise.all(
    peers.map(peer => peer.until('sees all', ({ peers: others }) => others.length === names.length - 1))
  )
  return peers
}

export const untilRunsVersion2 = (peer: LocalPeer) =>
  peer.until('runs version 2', ({ running }) => running.version === 2, 120_000)

import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { PeerState, RoutingTable } from '@instar/core'
import { classAtVersion, sha256Hex } from '@instar/formats'
import { expect, onTestFinished, test } from 'vitest'
import { asPatch, classUpgrade, createLogOfUpgrades, patchOfCounter2 } from '../../../formats/test/descriptors.js'
import { assetRetentionMs, releasesWithRetainedAssetsMax, WebAssetTracker } from '../../src/storage/asset-releases.js'

const toId = (version: number, length = 20) => `${version}`.padStart(length, '0')
const numbers = Array.from({ length: releasesWithRetainedAssetsMax + 4 }, (_, i) => i + 1)
/** Version 1 has no assets, version 4 changes the contract, and all others are patches. */
const log = createLogOfUpgrades(
  ...numbers.map(version => {
    const own = { bundle: toId(version, 64), uses: ['assets' as const] }
    if (version === 1) return [classUpgrade(1)]
    if (version === 4) return [classUpgrade(2, own)]
    return [version < 4 ? classUpgrade(version, { ...asPatch, ...own }) : patchOfCounter2(version, own)]
  })
)
const lineage = { since: 1, className: 'Counter1' }

function createPeer() {
  const directory = mkdtempSync(join(tmpdir(), 'instar-assets-'))
  for (const version of numbers) {
    const folder = join(directory, toId(version, 64))
    const index = JSON.stringify({ id: toId(version), source: '', files: [] })
    mkdirSync(join(folder, 'files'), { recursive: true })
    writeFileSync(join(folder, 'files/assets.json'), index)
    writeFileSync(
      join(folder, 'manifest.json'),
      JSON.stringify({ files: [{ path: 'assets.json', sha256: sha256Hex(index) }] })
    )
  }
  const state = {
    log,
    lineage,
    running: 1,
    halted: new Map(),
    holds: new Map(),
    policy: {},
    config: { policy: {} }
  } as PeerState
  let routes: RoutingTable
  const create = (): WebAssetTracker =>
    new WebAssetTracker({
      directory,
      state: () => state,
      routes: () => routes,
      bundles: {
        has: () => true,
        folderOf: bundle => join(directory, bundle),
        modulePath: async ({ bundle }) => (peer.verified = bundle)
      },
      wallMs: () => peer.nowMs,
      log: { warn: () => undefined }
    })
  const peer = {
    state,
    directory,
    create,
    nowMs: 0,
    verified: '',
    releases: create(),
    /** Runs a version, and also serves the others. */
    run(running: number, ...others: number[]): void {
      state.running = running
      const entries = numbers.map(version => ({
        version,
        chainId: '',
        className: '',
        ...([running, ...others].includes(version)
          ? { state: 'served' as const, revision: classAtVersion(log, lineage, version).revision }
          : { state: 'notYet' as const })
      }))
      routes = { entries, served: undefined, newest: log.length }
      peer.releases.recordRunning()
    },
    page: (version?: number): string | undefined => peer.releases.servedAssets()?.forVersion(version)?.id,
    pinned: (): number[] => numbers.filter(version => peer.releases.servedAssets()?.findById(toId(version)))
  }
  onTestFinished(() => peer.releases.flush().then(() => rmSync(directory, { recursive: true })))
  return peer
}

test('a peer serves and writes nothing for assets that it has only downloaded', async () => {
  const peer = createPeer()
  peer.run(1)
  await peer.releases.flush()
  expect(peer.releases.servedAssets()).toBeUndefined()
  expect(readdirSync(peer.directory)).not.toContain('.assets')
})

test('an introduced release is served only to requests that name it', () => {
  const peer = createPeer()
  peer.run(3, 4)
  expect([peer.page(), peer.page(4), peer.page(5)]).toEqual([toId(3), toId(4), undefined])
  expect(peer.pinned()).toEqual([3, 4])
  expect(peer.releases.servedAssets()?.recent()).toMatchObject([{ id: toId(3) }])
})

test('an old version gets the page of its last patch', () => {
  const peer = createPeer()
  peer.run(5, 2, 3, 4)
  expect([peer.page(2), peer.page(4)]).toEqual([toId(3), toId(5)])
})

test('a release stays for a week after its end, also across a restart', async () => {
  const peer = createPeer()
  peer.run(4)
  peer.nowMs += 2 * assetRetentionMs
  peer.run(3)
  await peer.releases.flush()
  peer.nowMs += assetRetentionMs - 1
  peer.releases = peer.create()
  peer.run(3)
  expect([peer.pinned(), peer.releases.neededBundles()]).toEqual([
    [3, 4],
    [toId(3, 64), toId(4, 64)]
  ])
  peer.nowMs++
  expect([peer.pinned(), peer.releases.neededBundles()]).toEqual([[3], [toId(3, 64)]])
})

test('only the latest releases stay', () => {
  const peer = createPeer()
  for (const version of numbers) peer.run(version)
  expect(peer.pinned()).toEqual(numbers.slice(-1 - releasesWithRetainedAssetsMax))
})

test('a halted release is served only while it runs, and a rejected one is not served', () => {
  const peer = createPeer()
  peer.run(3)
  peer.state.halted.set(3, { unload: false, reason: '' })
  expect(peer.pinned()).toEqual([3])
  peer.run(2)
  expect(peer.pinned()).toEqual([2])
  peer.state.halted.clear()
  expect(peer.pinned()).toEqual([2, 3])
  peer.state.log = log.slice(0, 2)
  expect(peer.pinned()).toEqual([2])
})

test('a local halt ends the assets of its release, and a halt without a version those of all newer releases', () => {
  const peer = createPeer()
  for (const version of [2, 4, 3]) peer.run(version)
  peer.state.policy = { hold: true }
  expect(peer.pinned()).toEqual([2, 3, 4])
  peer.state.policy = { hold: 'unload' }
  expect(peer.pinned()).toEqual([2, 3])
  peer.state.policy = {}
  for (const version of [2, 3, 4]) peer.state.holds.set(version, { chainId: undefined, isUpdate: false })
  expect(peer.pinned()).toEqual([3])
  expect(peer.releases.servedAssets()?.recent()).toMatchObject([{ id: toId(3) }])
})

test('a changed index is not used, and the store verifies its bundle', () => {
  const peer = createPeer()
  writeFileSync(join(peer.directory, toId(2, 64), 'files/assets.json'), ' ', { flag: 'a' })
  peer.run(2)
  expect([peer.page(), peer.verified]).toEqual([undefined, toId(2, 64)])
})

// These tests check that an upgrade's code reaches all peers, even if some peers send wrong bytes, leave or are killed. The code is large,
// so that it is transferred in many pieces.

import { readdir, readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { computeBundleId, encodeBundleManifest } from '@instar/formats'
import { Channel, Libp2pTransport } from '@instar/rpc'
import { describe, expect, it, onTestFinished } from 'vitest'
import {
  bundleFrameBytesMax,
  bundleProtocol,
  bundleRequestSchema,
  encodeBundleMessage
} from '../../packages/network/src/bundles/bundle-messages.js'
import { compressZstd, decodeBundleMessage, encodeChunkRuns } from '../../packages/network/src/bundles/piece.js'
import { startAttacker } from '../fixtures/attacker.js'
import { loadTrustState } from '../fixtures/forgeries.js'
import { network } from '../fixtures/network.js'
import { readBuiltBundle, startPeers, untilRunsVersion2, writeLargeUpgrade } from './lying-peer.js'

const chunkBytes = 256 * 1024

describe('a bundle', () => {
  it('reaches all peers although its publisher leaves right after publishing', async () => {
    const [author, first, second] = await startPeers(['author', 'first', 'second'])
    const folder = await network.buildUpgrade(author!, {
      modules: [await writeLargeUpgrade(4)],
      stable: '0s',
      probation: '0s'
    })
    const { id } = await readBuiltBundle(folder)
    const heard = first!.until('has the bundle', ({ versions }) =>
      versions.some(({ version, phase }) => version === 2 && !['known', 'fetching'].includes(phase))
    )
    // Keep this peer stopped until the publisher has left, so that the first peer is its only source for the bundle.
    await second!.stop()
    await network.publish(author!, folder)
    await heard
    await author!.stop()
    await second!.start()
    await second!.until('introduced it', ({ served, running }) => served?.[1] === 2 || running.version === 2, 120_000)
    for (const peer of [first!, second!]) await stat(join(peer.dataDirectory, 'bundles', id, 'manifest.json'))
    await author!.start()
    await Promise.all([author!, first!, second!].map(untilRunsVersion2))
  })

  it('is fetched from another peer if one sends wrong bytes, and the log names that peer', async () => {
    const [author, victim] = await startPeers(['author', 'victim'])
    const upgrade = { modules: [await writeLargeUpgrade(8)], stable: '0s' }
    const folder = await network.buildUpgrade(author!, upgrade)
    const { id, manifest, files } = await readBuiltBundle(folder)
    const [file] = manifest.files
    const code = files.get(file!.path)!
    const trusted = await loadTrustState(victim!, (await victim!.status()).network)
    let lies = 0
    const liar = await startAttacker({
      network: trusted.network,
      trusted,
      address: victim!.addresses[0]!,
      prepare: node =>
        node.handle(bundleProtocol, stream => {
          new Channel({
            transport: new Libp2pTransport(stream),
            limits: { frameBytesMax: bundleFrameBytesMax },
            onCall: async (_header, body) => {
              const request = decodeBundleMessage(bundleRequestSchema, body)!
              if (!('chunks' in request)) return compressZstd(encodeBundleManifest(manifest))
              const header = encodeBundleMessage({ chunks: encodeChunkRuns(request.chunks.slice(0, 1)), bytes: 1 })
              if (request.ask === 'offer') return header
              const from = request.chunks[0]! * chunkBytes
              const bytes = Uint8Array.from(code.subarray(from, from + chunkBytes))
              bytes[lies++ % bytes.length]! ^= 1
              return Buffer.concat([header, Buffer.from('\n'), await compressZstd(bytes)])
            }
          })
        })
    })
    onTestFinished(() => liar.stop())
    await network.publish(author!, folder)
    await Promise.all([untilRunsVersion2(author!), untilRunsVersion2(victim!)])
    expect(lies).toBeGreaterThan(0)
    const log = (await victim!.control.log(10_000)).join('\n')
    expect(log).toMatch(
      new RegExp(`${liar.id}.*does not match the manifest.*a peer sent bytes that are not the bundle`)
    )
    const stored = await readFile(join(victim!.dataDirectory, 'bundles', id, 'files', file!.path))
    expect(stored.equals(code)).toBe(true)
    expect((await victim!.status()).problems).toEqual([])
  })

  it('continues an interrupted download after the fetching peer was killed', async () => {
    const [author, victim] = await startPeers(['author', 'victim'])
    const folder = await network.buildUpgrade(author!, { modules: [await writeLargeUpgrade(48)], stable: '0s' })
    const { manifest } = await readBuiltBundle(folder)
    const total = manifest.files.reduce((sum, { bytes }) => sum + bytes, 0)
    const middle = new Promise<number>((resolve, fail) => {
      victim!
        .until('is in the middle', ({ versions }) => {
          const progress = versions.find(({ version }) => version === 2)?.progress
          if (progress?.stage !== 'downloading' || (progress.done ?? 0) === 0) return false
          resolve(progress.done ?? 0)
          return true
        })
        .catch(fail)
    })
    const published = network.publish(author!, folder)
    const fetched = await middle
    await victim!.kill()
    expect(fetched).toBeLessThan(total)
    await published
    const partial = join(victim!.dataDirectory, 'bundles', '.partial')
    expect(await readdir(partial)).toEqual([computeBundleId(manifest)])

    let least = Infinity
    const resumed = victim!.start().then(() =>
      victim!.until(
        'runs version 2',
        ({ versions, running }) => {
          const progress = versions.find(({ version }) => version === 2)?.progress
          if (progress?.stage === 'downloading' && progress.done !== undefined) least = Math.min(least, progress.done)
          return running.version === 2
        },
        120_000
      )
    )
    await Promise.all([resumed, untilRunsVersion2(author!)])
    // After the restart, the download continues where it was interrupted.
    expect(least).toBeGreaterThanOrEqual(fetched)
  })
})

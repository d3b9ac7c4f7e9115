import { execFileSync } from 'node:child_process'
import { readdir, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import {
  bundleChunkBytes,
  computeBundleId,
  encodeBundleManifest,
  sha256Hex,
  type BundleManifest
} from '@instar/formats'
import { dataPaths } from '@instar/disk'
import { readStoredAnnouncement, sealAnnouncement } from '@instar/network'
import { BundleStore } from '@instar/network/store'
import { restoreTrustState, trustFreshUntilMs } from '@instar/signer/internal'
import { generateKeyPair } from '@libp2p/crypto/keys'
import type { PrivateKey } from '@libp2p/interface'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import * as fc from 'fast-check'
import { beforeAll, describe, expect, it } from 'vitest'
import { propertyRuns } from '../../../../test/property-budget.js'
import { createDescriptor, makeNetwork, type TestNetwork } from '../../../network/test/authors.js'
import { countStoredDocuments, createStoppedPeer, testBundleId, withStoppedPeer } from '../carried.js'
import { createAnnouncementContent, temporaryDirectory } from '../../../network/test/peers.js'
import type { MirrorTransferPeer } from '../../src/transfer/transfer-peer.js'
import { exportMirrorAsTar, type ExportedMirror, type ExportMirrorInit } from '../../src/transfer/export-mirror.js'
import { importMirror } from '../../src/transfer/import-mirror.js'
import { openMirror } from '../../src/transfer/mirror-fetcher.js'

let net: TestNetwork
/** The data directory of a stopped peer with three versions and their bundle. */
let author: string
let file: string
let exported: ExportedMirror

beforeAll(async () => {
  net = await makeNetwork()
  const documents = [...net.documents, ...(await net.next()), ...(await net.next())]
  author = await createStoppedPeer(net.network, documents, true)
  file = join(await temporaryDirectory(), 'network.tar')
  exported = await exportFrom(author, file)
})

function exportFrom(directory: string, path: string, more: Partial<ExportMirrorInit> = {}): Promise<ExportedMirror> {
  const { bundles } = dataPaths(directory)
  return withStoppedPeer(directory, peer => exportMirrorAsTar({ peer, path, bundles, nowMs: Date.now(), ...more }))
}

function importAt(peer: MirrorTransferPeer, from: string, dryRun = false) {
  return importMirror({ peer, mirror: openMirror(from, { cwd: '/' }), nowMs: Date.now(), withBundles: true, dryRun })
}

function importTo(directory: string, from: string, dryRun = false) {
  return withStoppedPeer(directory, peer => importAt(peer, from, dryRun))
}

async function fileWith(content: Uint8Array | string): Promise<string> {
  const path = join(await temporaryDirectory(), 'altered.tar')
  await writeFile(path, content)
  return path
}

/** Unpacks the exported file with the system's tar, changes its content, and packs it again. */
async function repacked(change: (folder: string) => Promise<unknown>, ...options: string[]): Promise<string> {
  const [folder, path] = [await temporaryDirectory(), await fileWith('')]
  execFileSync('tar', ['-xf', file, '-C', folder])
  await change(folder)
  execFileSync('tar', ['-cf', path, ...options, '-C', folder, '.'])
  return path
}

describe('a network exported to one file', () => {
  it('is imported completely, with code, and a second import changes nothing', async () => {
    expect(exported).toMatchObject({ to: 3, bundles: [testBundleId], missingBundles: [] })
    const other = await createStoppedPeer(net.network)
    const { documents, descriptors } = await countStoredDocuments(author)
    expect(await importTo(other, file, true)).toMatchObject({
      documents: documents + descriptors,
      bundles: [testBundleId]
    })
    expect(await countStoredDocuments(other)).toEqual({ documents: 0, descriptors: 0 })
    expect(await importTo(other, file)).toMatchObject({ documents: documents + descriptors, bundles: [testBundleId] })
    expect(await countStoredDocuments(other)).toEqual({ documents, descriptors })
    expect(await withStoppedPeer(other, peer => peer.bundle(testBundleId))).toMatchObject({ complete: true })
    expect(await importTo(other, file)).toMatchObject({ documents: 0, known: documents + descriptors, bundles: [] })
  })

  it('updates a peer that was off for a year and has no connection', async () => {
    const yearMs = 366 * 86_400_000
    const old = await makeNetwork({}, Date.now() - yearMs)
    const sleeper = await createStoppedPeer(old.network, old.documents)
    const news = [...old.documents, ...(await old.next())]
    old.pass(yearMs)
    news.push(...(await old.next()))
    const awake = await createStoppedPeer(old.network, news, true)
    const fresh = join(await temporaryDirectory(), 'year.tar')
    await exportFrom(awake, fresh)
    const freshOf = (directory: string) =>
      withStoppedPeer(directory, async peer => {
        const { documents, descriptors } = await peer.trustDocuments()
        return trustFreshUntilMs(restoreTrustState(peer.network, [...documents, ...descriptors])) > Date.now()
      })
    expect(await freshOf(sleeper)).toBe(false)
    await importTo(sleeper, fresh)
    expect(await freshOf(sleeper)).toBe(true)
    expect(await countStoredDocuments(sleeper)).toMatchObject({ descriptors: 3 })
  })

  it('can leave out the code of earlier versions', async () => {
    const [base] = createDescriptor('', 1, '').classes
    const first = 'ab'.repeat(32)
    const of = await makeNetwork({ classes: [{ ...base!, bundle: first }] })
    const from = await createStoppedPeer(of.network, [...of.documents, ...(await of.next())], true)
    const path = await fileWith('')
    expect(await exportFrom(from, path)).toMatchObject({ missingBundles: [first] })
    expect(await exportFrom(from, path, { from: 2 })).toMatchObject({ bundles: [testBundleId], missingBundles: [] })
    await expect(exportFrom(from, path, { from: 3 })).rejects.toThrow('This peer knows versions 1 to 2')
  })

  it('is a mirror when it is unpacked, and can be packed again by tar', async () => {
    const expectWhole = async (source: string) =>
      expect(await importTo(await createStoppedPeer(net.network), source)).toMatchObject({
        unused: 0,
        bundles: [testBundleId]
      })
    await expectWhole(await repacked(expectWhole))
  })

  it('continues an interrupted import', async () => {
    const other = await createStoppedPeer(net.network)
    await withStoppedPeer(other, async peer => {
      const failing: MirrorTransferPeer = { ...peer, putFile: () => Promise.reject(new Error('the cable was pulled')) }
      await expect(importAt(failing, file)).rejects.toThrow('cable')
      expect(await peer.bundle(testBundleId)).toMatchObject({ complete: false, missing: ['int-set.js'] })
      expect(await importAt(peer, file)).toMatchObject({
        bundles: [testBundleId],
        // The descriptors are imported last, after the code.
        documents: 3
      })
    })
  })

  it('transfers files with many chunks and empty files', async () => {
    const files = new Map([
      ['big.bin', Uint8Array.from({ length: 2 * bundleChunkBytes + 5 }, (_, i) => (i * i) >> 7)],
      ['empty.txt', new Uint8Array()],
      ['lib/big.bin', new Uint8Array(bundleChunkBytes)]
    ])
    const large: BundleManifest = {
      format: 1,
      files: [...files].map(([path, bytes]) => ({
        path,
        bytes: bytes.byteLength,
        sha256: sha256Hex(bytes),
        chunks: Array.from({ length: Math.ceil(bytes.byteLength / bundleChunkBytes) }, (_, i) =>
          sha256Hex(bytes.subarray(i * bundleChunkBytes, (i + 1) * bundleChunkBytes))
        )
      }))
    }
    const [base] = createDescriptor('', 1, '').classes
    const of = await makeNetwork({ classes: [{ ...base!, bundle: computeBundleId(large), entry: 'big.bin' }] })
    const from = await createStoppedPeer(of.network, of.documents)
    const store = new BundleStore({ directory: dataPaths(from).bundles })
    await store.start()
    await store.put(encodeBundleManifest(large), files)
    const path = join(await temporaryDirectory(), 'large.tar')
    await exportFrom(from, path)
    const to = await createStoppedPeer(of.network)
    expect(await importTo(to, path)).toMatchObject({ bundles: [computeBundleId(large)] })
    expect(await withStoppedPeer(to, peer => peer.bundle(computeBundleId(large)))).toMatchObject({ complete: true })
  })

  it('is refused by a peer of another network', async () => {
    const other = await createStoppedPeer('ab'.repeat(32))
    await expect(importTo(other, file)).rejects.toMatchObject({ code: 'MirrorRefused' })
  })
})

describe('announcements in an offline file', () => {
  const hourMs = 3_600_000
  const announce = async (seq: number, over: object = {}, key?: PrivateKey) => {
    const by = key ?? (await generateKeyPair('Ed25519'))
    const peer = peerIdFromPrivateKey(by).toString()
    const statement = {
      ...createAnnouncementContent(1),
      format: 1,
      network: net.network,
      peer,
      epoch: 1,
      seq,
      floor: 3,
      certificate: Buffer.from(await net.admit(peer)).toString('base64'),
      ...over
    } as const
    return { key: by, peer, envelope: await sealAnnouncement(statement, by) }
  }
  const heardBy = (directory: string) =>
    withStoppedPeer(directory, async peer =>
      (await peer.announcements()).map(({ envelope, ageMs }) => {
        const { peer: who, seq, floor } = readStoredAnnouncement(envelope)!
        return { who, seq, floor, hours: Math.round(ageMs / hourMs) }
      })
    )

  it('keep their age, are validated like gossip, and do not replace newer ones', async () => {
    const old = await announce(1)
    const other = await announce(7)
    const exporter = await createStoppedPeer(net.network, net.documents)
    await withStoppedPeer(exporter, peer =>
      peer.hear([old, other].map(({ envelope }) => ({ envelope, ageMs: 5 * hourMs })))
    )
    const path = join(await temporaryDirectory(), 'announced.tar')
    await exportFrom(exporter, path, { nowMs: Date.now() - 10 * hourMs })
    const importer = await createStoppedPeer(net.network, net.documents)
    const newer = await announce(2, {}, old.key)
    await withStoppedPeer(importer, peer => peer.hear([{ envelope: newer.envelope, ageMs: hourMs }]))
    expect(await importTo(importer, path)).toMatchObject({ heard: 1 })
    expect(await heardBy(importer)).toEqual([
      { who: old.peer, seq: 2, floor: 3, hours: 1 },
      { who: other.peer, seq: 7, floor: 3, hours: 15 }
    ])
    expect(await importTo(importer, path)).toMatchObject({ heard: 0 })
  })

  it('are ignored if the signature is wrong or the peer is not admitted', async () => {
    const closed = await makeNetwork()
    const importer = await createStoppedPeer(closed.network, [...closed.documents, await closed.admission()])
    const stranger = await announce(1, { network: closed.network })
    const forged = Uint8Array.from(stranger.envelope, (byte, i) => (i === 40 ? byte ^ 1 : byte))
    const verdicts = await withStoppedPeer(importer, peer =>
      peer.hear([stranger.envelope, forged].map(envelope => ({ envelope, ageMs: 0 })))
    )
    expect(verdicts.map(each => each.verdict)).toEqual(['ignore', 'reject'])
    expect(await heardBy(importer)).toEqual([])
  })

  it('are imported after the code and before the descriptors', async () => {
    const { envelope } = await announce(1)
    const asked: string[] = []
    const other = await createStoppedPeer(net.network)
    await withStoppedPeer(other, async peer => {
      const noting: MirrorTransferPeer = {
        ...peer,
        submit: submission => {
          asked.push(`${submission.documents.length} documents`)
          return peer.submit(submission)
        },
        hear: announcements => {
          asked.push(`${announcements.length} announcements`)
          return peer.hear(announcements)
        },
        putFile: (...args) => {
          asked.push('a file')
          return peer.putFile(...args)
        }
      }
      const path = join(await temporaryDirectory(), 'order.tar')
      const announcements = async () => [{ envelope, ageMs: 0 }]
      const { bundles } = dataPaths(author)
      await withStoppedPeer(author, from =>
        exportMirrorAsTar({ peer: { ...from, announcements }, path, bundles, nowMs: Date.now() })
      )
      await importAt(noting, path)
    })
    expect(asked).toEqual([
      `${(await countStoredDocuments(author)).documents} documents`,
      'a file',
      '1 announcements',
      '3 documents'
    ])
  })

  it('are limited: a file with more than 1000 is refused', async () => {
    const announcements = Array.from({ length: 1001 }, () => ({ envelope: 'AAAA', ageMs: 0 }))
    const many = await repacked(folder =>
      writeFile(join(folder, 'metadata/announcements.json'), JSON.stringify({ madeMs: 0, announcements }))
    )
    await expect(importTo(await createStoppedPeer(net.network), many)).rejects.toThrow('at most 1000 announcements')
  })
})

describe('a damaged offline file', () => {
  it('is refused before the import begins, wherever its entries are truncated', async () => {
    const bytes = (await readFile(file)).subarray(0, -1024)
    const other = await createStoppedPeer(net.network)
    await withStoppedPeer(other, peer =>
      fc.assert(
        fc.property(fc.nat(bytes.byteLength - 1), fc.constantFrom(1, 512), async (length, unit) => {
          const cut = await fileWith(bytes.subarray(0, length - (length % unit)))
          await expect(importAt(peer, cut)).rejects.toMatchObject({ code: 'OfflineFileInvalid' })
        }),
        { numRuns: propertyRuns(40) }
      )
    )
    expect(await countStoredDocuments(other)).toEqual({ documents: 0, descriptors: 0 })
  })

  it.each([
    ['instar-offline 3\n', 'has the format of Instar 0.3 or older: export it again with this release.'],
    ['PK and so on', 'cannot be read as an export']
  ])('is refused if it begins with %j', async (start, words) => {
    const other = await createStoppedPeer(net.network, net.documents)
    await expect(importTo(other, await fileWith(start.repeat(100)))).rejects.toThrow(words)
  })
})

describe('a malicious offline file', () => {
  const code = `bundles/${testBundleId}/files/int-set.js`
  const link = async (path: string) => {
    await rm(path)
    await symlink(join(author, code), path)
  }

  it.each<[string, (path: string) => Promise<void>, RegExp]>([
    ['other code', path => writeFile(path, 'export default []'), /int-set.js/],
    ['endless data', path => writeFile(path, Buffer.alloc(1e6)), /longer than/],
    ['a link to the right code', link, /int-set.js is missing/]
  ])('brings no bundle and no version with %s', async (_, change, words) => {
    const other = await createStoppedPeer(net.network)
    await expect(importTo(other, await repacked(folder => change(join(folder, code))))).rejects.toThrow(words)
    expect(await withStoppedPeer(other, peer => peer.bundle(testBundleId))).toMatchObject({ complete: false })
    expect(await countStoredDocuments(other)).toMatchObject({ descriptors: 0 })
  })

  it('path traversal: an entry outside the mirror is not written', async () => {
    const outside = await temporaryDirectory()
    const rename = `--transform=s,^./evil,../../../..${outside}/evil,`
    const evil = await repacked(folder => writeFile(join(folder, 'evil'), 'x'), '--absolute-names', rename)
    await importTo(await createStoppedPeer(net.network), evil)
    expect(await readdir(outside)).toEqual([])
  })

  it('endless data: a device is not read', async () => {
    await expect(importTo(await createStoppedPeer(net.network), '/dev/zero')).rejects.toMatchObject({
      code: 'MirrorRefused'
    })
  })
})

import { readFile, stat, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { bundleId, chunkBytes, encodeManifest, sha256Hex, toCanonicalJson, type Manifest } from '@instar/core'
import { dataPaths } from '@instar/disk'
import { readStoredAnnouncement, sealAnnouncement } from '@instar/network'
import { BundleStore } from '@instar/network/store'
import { freshUntilMs, restoreTrust } from '@instar/signer'
import { generateKeyPair } from '@libp2p/crypto/keys'
import type { PrivateKey } from '@libp2p/interface'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import fc from 'fast-check'
import { beforeAll, describe, expect, it } from 'vitest'
import { propertyRuns } from '../../../../test/property-budget.js'
import { descriptorOf, makeNetwork, manifest, type TestNetwork } from '../../../network/test/authors.js'
import { knows, stoppedPeer, theBundle, within } from '../carried.js'
import { contentAt, temporaryDirectory } from '../../../network/test/peers.js'
import type { CarriedPeer } from '../../src/transfer/carried-peer.js'
import { exportOffline, type ExportedOffline } from '../../src/transfer/export-offline.js'
import { importOffline } from '../../src/transfer/import-offline.js'
import { inspectOfflineFile } from '../../src/transfer/offline-inspect.js'
import { encodeOfflineRecord, offlineMagic, type OfflineHeader } from '../../src/transfer/offline-record.js'

let net: TestNetwork
/** The data directory of a stopped peer with three versions and their bundle. */
let author: string
let file: string
let exported: ExportedOffline

beforeAll(async () => {
  net = await makeNetwork()
  const documents = [...net.documents, ...(await net.next()), ...(await net.next())]
  author = await stoppedPeer(net.network, documents, true)
  file = join(await temporaryDirectory(), 'network.instar')
  exported = await exportFrom(author, file)
})

function exportFrom(
  directory: string,
  to: string,
  span: { from?: number; to?: number } = {}
): Promise<ExportedOffline> {
  return within(directory, async peer =>
    exportOffline({
      network: peer.network,
      trusted: await peer.trustDocuments(),
      announcements: await peer.announcements(),
      file: to,
      ...span,
      bundles: dataPaths(directory).bundles,
      now: () => Date.now()
    })
  )
}

function importTo(directory: string, from: string, dryRun = false) {
  return within(directory, peer => importOffline({ peer, file: from, nowMs: Date.now(), dryRun }))
}

/** A peer that must not be used. Any use makes the test fail. */
const untouched = new Proxy({} as CarriedPeer, {
  get(_, name) {
    if (name === 'network') return net.network
    throw new Error(`the peer was asked for ${String(name)}`)
  }
})

async function importNothing(bytes: Uint8Array): Promise<unknown> {
  const path = join(await temporaryDirectory(), 'altered.instar')
  await writeFile(path, bytes)
  return importOffline({ peer: untouched, file: path, nowMs: Date.now() }).catch((thrown: unknown) => thrown)
}

describe('a network exported to one file', () => {
  it('is imported completely, with code, and a second import changes nothing', async () => {
    expect(exported).toMatchObject({ from: 1, to: 3, descriptors: 3, bundles: [theBundle], missingBundles: [] })
    expect((await stat(file)).size).toBe(exported.bytes)
    const other = await stoppedPeer(net.network)
    const { documents, descriptors } = exported
    expect(await importTo(other, file, true)).toMatchObject({
      documents: documents + descriptors,
      bundles: [theBundle]
    })
    expect(await knows(other)).toEqual({ documents: 0, descriptors: 0 })
    expect(await importTo(other, file)).toMatchObject({ documents: documents + descriptors, bundles: [theBundle] })
    expect(await knows(other)).toEqual({ documents, descriptors })
    expect(await within(other, peer => peer.bundle(theBundle))).toMatchObject({ complete: true })
    expect(await importTo(other, file)).toMatchObject({ documents: 0, known: documents + descriptors, bundles: [] })
  })

  it('updates a peer that was off for a year and has no connection', async () => {
    const yearMs = 366 * 86_400_000
    const old = await makeNetwork({}, Date.now() - yearMs)
    const sleeper = await stoppedPeer(old.network, old.documents)
    const news = [...old.documents, ...(await old.next())]
    old.pass(yearMs)
    news.push(...(await old.next()))
    const awake = await stoppedPeer(old.network, news, true)
    const fresh = join(await temporaryDirectory(), 'year.instar')
    await exportFrom(awake, fresh)
    const freshOf = (directory: string) =>
      within(directory, async peer => {
        const { documents, descriptors } = await peer.trustDocuments()
        return freshUntilMs(restoreTrust(peer.network, [...documents, ...descriptors])) > Date.now()
      })
    expect(await freshOf(sleeper)).toBe(false)
    await importTo(sleeper, fresh)
    expect(await freshOf(sleeper)).toBe(true)
    expect(await knows(sleeper)).toMatchObject({ descriptors: 3 })
  })

  it('can contain a range of versions, for peers that know the earlier ones', async () => {
    const span = join(await temporaryDirectory(), 'span.instar')
    expect(await exportFrom(author, span, { from: 2, to: 2 })).toMatchObject({ from: 2, to: 2, descriptors: 1 })
    await expect(exportFrom(author, span, { from: 4 })).rejects.toThrow('This peer knows versions 1 to 3')
    const other = await stoppedPeer(net.network, net.documents)
    await importTo(other, span)
    expect(await knows(other)).toMatchObject({ descriptors: 2 })
  })

  it('continues an interrupted import', async () => {
    const other = await stoppedPeer(net.network)
    await within(other, async peer => {
      const failing: CarriedPeer = { ...peer, putFile: () => Promise.reject(new Error('the cable was pulled')) }
      await expect(importOffline({ peer: failing, file, nowMs: Date.now() })).rejects.toThrow('cable')
      expect(await peer.bundle(theBundle)).toMatchObject({ complete: false, missing: ['int-set.js'] })
      expect(await importOffline({ peer, file, nowMs: Date.now() })).toMatchObject({
        bundles: [theBundle],
        // The descriptors are imported last, after the code.
        documents: exported.descriptors
      })
    })
  })

  it('transfers files with many chunks and empty files', async () => {
    const files = new Map([
      ['big.bin', Uint8Array.from({ length: 2 * chunkBytes + 5 }, (_, i) => (i * i) >> 7)],
      ['empty.txt', new Uint8Array()],
      ['lib/big.bin', new Uint8Array(chunkBytes)]
    ])
    const large: Manifest = {
      format: 1,
      files: [...files].map(([path, bytes]) => ({
        path,
        bytes: bytes.byteLength,
        sha256: sha256Hex(bytes),
        chunks: Array.from({ length: Math.ceil(bytes.byteLength / chunkBytes) }, (_, i) =>
          sha256Hex(bytes.subarray(i * chunkBytes, (i + 1) * chunkBytes))
        )
      }))
    }
    const [base] = descriptorOf('', 1, '').classes
    const of = await makeNetwork({ classes: [{ ...base!, bundle: bundleId(large), entry: 'big.bin' }] })
    const from = await stoppedPeer(of.network, of.documents)
    const store = new BundleStore({ directory: dataPaths(from).bundles })
    await store.start()
    await store.put(encodeManifest(large), files)
    const path = join(await temporaryDirectory(), 'large.instar')
    await exportFrom(from, path)
    const to = await stoppedPeer(of.network)
    expect(await importTo(to, path)).toMatchObject({ bundles: [bundleId(large)] })
    expect(await within(to, peer => peer.bundle(bundleId(large)))).toMatchObject({ complete: true })
  })

  it('is refused by a peer of another network', async () => {
    const other = await stoppedPeer('ab'.repeat(32))
    await expect(importTo(other, file)).rejects.toMatchObject({ code: 'WrongNetwork' })
  })
})

type Part = readonly [OfflineHeader, Uint8Array?]

/** Writes a file with these records and a valid last record. */
async function crafted(...records: readonly Part[]): Promise<string> {
  const body = Buffer.concat([offlineMagic, ...records.map(([header, bytes]) => encodeOfflineRecord(header, bytes))])
  const end = encodeOfflineRecord({ kind: 'end', records: records.length, sha256: sha256Hex(body) })
  const path = join(await temporaryDirectory(), 'crafted.instar')
  await writeFile(path, Buffer.concat([body, end]))
  return path
}

describe('announcements in an offline file', () => {
  const hourMs = 3_600_000
  const announce = async (seq: number, over: object = {}, key?: PrivateKey) => {
    const by = key ?? (await generateKeyPair('Ed25519'))
    const peer = peerIdFromPrivateKey(by).toString()
    const statement = {
      ...contentAt(1),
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
    within(directory, async peer =>
      (await peer.announcements()).map(({ envelope, ageMs }) => {
        const { peer: who, seq, floor } = readStoredAnnouncement(envelope)!
        return { who, seq, floor, hours: Math.round(ageMs / hourMs) }
      })
    )

  it('keep their age, are validated like gossip, and do not replace newer ones', async () => {
    const old = await announce(1)
    const other = await announce(7)
    const exporter = await stoppedPeer(net.network, net.documents)
    await within(exporter, peer => peer.hear([old, other].map(({ envelope }) => ({ envelope, ageMs: 5 * hourMs }))))
    const path = join(await temporaryDirectory(), 'announced.instar')
    const made = Date.now() - 10 * hourMs
    const result = await within(exporter, async peer =>
      exportOffline({
        network: peer.network,
        trusted: await peer.trustDocuments(),
        announcements: await peer.announcements(),
        file: path,
        now: () => made
      })
    )
    expect(result).toMatchObject({ announcements: 2 })
    const importer = await stoppedPeer(net.network, net.documents)
    const newer = await announce(2, {}, old.key)
    await within(importer, peer => peer.hear([{ envelope: newer.envelope, ageMs: hourMs }]))
    expect(await importTo(importer, path)).toMatchObject({ announcements: 2, heard: 1 })
    expect(await heardBy(importer)).toEqual([
      { who: old.peer, seq: 2, floor: 3, hours: 1 },
      { who: other.peer, seq: 7, floor: 3, hours: 15 }
    ])
    expect(await importTo(importer, path)).toMatchObject({ heard: 0 })
  })

  it('are ignored if the signature is wrong or the peer is not admitted', async () => {
    const closed = await makeNetwork()
    const importer = await stoppedPeer(closed.network, [...closed.documents, await closed.admission()])
    const stranger = await announce(1, { network: closed.network })
    const forged = Uint8Array.from(stranger.envelope, (byte, i) => (i === 40 ? byte ^ 1 : byte))
    const verdicts = await within(importer, peer =>
      peer.hear([stranger.envelope, forged].map(envelope => ({ envelope, ageMs: 0 })))
    )
    expect(verdicts.map(each => each.verdict)).toEqual(['ignore', 'reject'])
    expect(await heardBy(importer)).toEqual([])
  })

  it('are imported after the code and before the descriptors', async () => {
    const { envelope } = await announce(1)
    const asked: string[] = []
    const other = await stoppedPeer(net.network)
    await within(other, async peer => {
      const noting: CarriedPeer = {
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
      const path = join(await temporaryDirectory(), 'order.instar')
      await within(author, async from =>
        exportOffline({
          network: net.network,
          trusted: await from.trustDocuments(),
          announcements: [{ envelope, ageMs: 0 }],
          file: path,
          bundles: dataPaths(author).bundles,
          now: () => Date.now()
        })
      )
      await importOffline({ peer: noting, file: path, nowMs: Date.now() })
    })
    expect(asked).toEqual([`${exported.documents} documents`, 'a file', '1 announcements', '3 documents'])
  })

  it('are limited: a file with more than 1000 is refused', async () => {
    const one: Part = [{ kind: 'announcement', ageMs: 0 }, new Uint8Array(3)]
    const index: OfflineHeader = {
      kind: 'index',
      network: net.network,
      from: 1,
      to: 1,
      made: '2030-01-01T00:00:00Z',
      bundles: []
    }
    const many = await crafted([index], ...Array.from({ length: 1001 }, () => one))
    await expect(inspectOfflineFile(many)).rejects.toThrow('more than 1000 announcements')
  })
})

describe('a damaged offline file', () => {
  it('is refused before the import begins, wherever it is truncated', async () => {
    const bytes = await readFile(file)
    await fc.assert(
      fc.asyncProperty(fc.nat(bytes.byteLength - 1), async length => {
        expect(await importNothing(bytes.subarray(0, length))).toMatchObject({ code: 'OfflineFileInvalid' })
      }),
      { numRuns: propertyRuns(40) }
    )
  })

  it('is refused before the import begins if any bit was changed', async () => {
    const bytes = await readFile(file)
    await fc.assert(
      fc.asyncProperty(fc.nat(bytes.byteLength - 1), fc.nat(7), async (at, bit) => {
        const changed = Uint8Array.from(bytes)
        changed[at] = (changed[at] ?? 0) ^ (1 << bit)
        expect(await importNothing(changed)).toMatchObject({ code: 'OfflineFileInvalid' })
      }),
      { numRuns: propertyRuns(60) }
    )
  })

  it('is refused if data follow its end, or if it is another kind of file', async () => {
    const bytes = await readFile(file)
    const longer = (await importNothing(Buffer.concat([bytes, Buffer.from('x')]))) as Error
    expect(longer.message).toContain(`something follows its end at byte ${bytes.byteLength}`)
    expect(((await importNothing(Buffer.from('PK\u0003\u0004 and so on'))) as Error).message).toContain(
      'not written by instar'
    )
    const newer = Buffer.from('instar-offline 4\n')
    expect(((await importNothing(newer)) as Error).message).toContain('update Instar')
    expect(((await importNothing(Buffer.from('instar-offline 2\n'))) as Error).message).toContain('older format')
  })

  it('endless data: a false length allocates no memory', async () => {
    const lengths = Buffer.alloc(8, 0xff)
    expect(await importNothing(Buffer.concat([offlineMagic, lengths]))).toMatchObject({ code: 'OfflineFileInvalid' })
    expect(
      await importOffline({ peer: untouched, file: '/dev/zero', nowMs: 0 }).catch((e: unknown) => e)
    ).toMatchObject({
      code: 'OfflineFileInvalid'
    })
  })
})

describe('a malicious offline file', () => {
  const index: OfflineHeader = { kind: 'index', network: '', from: 1, to: 1, made: '2030-01-01T00:00:00Z', bundles: [] }
  const craft = (...parts: readonly Part[]): Promise<string> => crafted([{ ...index, network: net.network }], ...parts)
  const whole = encodeManifest(manifest)
  const code = new TextEncoder().encode('export default {}')
  const begun: Part = [{ kind: 'manifest', bundle: theBundle }, whole]
  const chunk = (path: string, bundle = theBundle): Part => [{ kind: 'chunk', bundle, path, chunk: 0 }, code]

  it('passes the inspection if its content is valid', async () => {
    expect(await inspectOfflineFile(await craft(begun, chunk('int-set.js')))).toMatchObject({ documents: 0 })
  })

  it.each(['../../config.json', '/etc/passwd', 'int-set.js\0', 'INT-SET.JS', './int-set.js', 'x/../int-set.js'])(
    'path traversal: a chunk for %j matches no file',
    async path => {
      await expect(inspectOfflineFile(await craft(begun, chunk(path)))).rejects.toThrow('is not expected at its place')
    }
  )

  it.each([
    ['..', '../up'],
    ['a slash at the start', '/etc/x'],
    ['a back slash', 'a\\b'],
    ['NUL', 'a\0b'],
    ['a drive', 'c:x'],
    ['a device', 'lib/NUL.js'],
    ['a dot at the end', 'lib./x']
  ])('path traversal: refuses a manifest whose path has %s', async (_, path) => {
    const bytes = toCanonicalJson({ format: 1, files: [{ path, bytes: 0, sha256: sha256Hex(''), chunks: [] }] })
    const id = sha256Hex(bytes)
    await expect(inspectOfflineFile(await craft([{ kind: 'manifest', bundle: id }, bytes]))).rejects.toThrow(id)
  })

  it.each([[['A.js', 'a.js']], [['LIB/a.js', 'lib/b.js']], [['a', 'a/b']]])(
    'refuses names that clash on some file systems: %j',
    async paths => {
      const files = paths.map(path => ({ path, bytes: 0, sha256: sha256Hex(''), chunks: [] }))
      const bytes = encodeManifest({ format: 1, files } satisfies Manifest)
      const id = sha256Hex(bytes)
      await expect(inspectOfflineFile(await craft([{ kind: 'manifest', bundle: id }, bytes]))).rejects.toThrow(
        'cannot both be stored'
      )
    }
  )

  it('chunk poisoning: wrong, missing and additional chunks are refused, and so are misplaced documents', async () => {
    const flaws: string[] = []
    for (const parts of [
      [begun, [{ ...chunk('int-set.js')[0] }, new Uint8Array(code.byteLength)]] as const,
      [begun, chunk('int-set.js', 'ab'.repeat(32))],
      [begun],
      [begun, chunk('int-set.js'), chunk('int-set.js')],
      [[{ kind: 'manifest', bundle: 'ab'.repeat(32) }, whole]] as const,
      [begun, chunk('int-set.js'), [{ kind: 'document' }, code]] as const,
      [[{ ...index, network: net.network }]] as const
    ] as readonly (readonly Part[])[]) {
      const thrown = await inspectOfflineFile(await craft(...parts)).catch((each: unknown) => each)
      expect(thrown).toMatchObject({ code: 'OfflineFileInvalid' })
      flaws.push((thrown as Error).message.replace(/^.*cannot be used: /, '').slice(0, 30))
    }
    expect(flaws).toEqual(
      [
        'chunk 0 of int-set.js does not match its manifest',
        'a chunk of "int-set.js" is not expected at its place',
        `bundle ${theBundle.slice(0, 23)}`,
        'a chunk of "int-set.js" is not expected at its place',
        `bundle ${'ab'.repeat(32).slice(0, 23)}`,
        'it has a document after a bundle',
        'it does not begin with exactly one index'
      ].map(each => each.slice(0, 30))
    )
  })

  it('arbitrary software: unauthorized documents change nothing, and a wrong signature ends the import', async () => {
    const other = await makeNetwork()
    const strange = await craft(...other.documents.map(bytes => [{ kind: 'document' }, bytes] as Part))
    const peer = await stoppedPeer(net.network, net.documents)
    const before = await knows(peer)
    await expect(importTo(peer, strange)).rejects.toMatchObject({ code: 'NotTrusted' })
    const targets = net.documents.find(each => Buffer.from(each).includes('"_type":"targets"')) ?? new Uint8Array()
    const forged = Buffer.from(
      Buffer.from(targets)
        .toString()
        .replace(/"version":\d+/, '"version":9')
    )
    await expect(importTo(peer, await craft([{ kind: 'document' }, forged]))).rejects.toMatchObject({
      code: 'NotTrusted'
    })
    expect(await knows(peer)).toEqual(before)
  })

  it('a link is followed, and the file behind it is checked', async () => {
    const link = join(await temporaryDirectory(), 'link.instar')
    await symlink('/etc/passwd', link)
    expect(await importOffline({ peer: untouched, file: link, nowMs: 0 }).catch((e: unknown) => e)).toMatchObject({
      code: 'OfflineFileInvalid'
    })
  })
})

import { afterEach, expect, test, vi } from 'vitest'
import { encodeDescriptor } from '@instar/formats'
import { createDescriptor, makeNetwork } from '../authors.js'
import { signForkedVersion, signHaltDocument, signKeyRotation } from '../orders.js'
import { startPeer, stopPeers } from '../peers.js'
import { loadAuditLogTail } from '../../src/store/check-audit.js'
import { openDataDirectory } from '../../src/store/data-directory.js'

afterEach(stopPeers)

test('reports versions in order, each once, and again after a restart', async () => {
  const { network, documents, next } = await makeNetwork()
  const peer = await startPeer({ network, documents })
  expect(peer.versions()).toEqual([1])
  const second = await next()
  const third = await next()
  // Descriptor 3 arrives before descriptor 2, and has to wait for it.
  const [descriptor2, descriptor3] = [second.at(-1)!, third.at(-1)!]
  for (const document of third.slice(0, -1)) await peer.trust.submit(document, 'x')
  expect((await peer.trust.submit(descriptor3, 'x')).verdict).toBe('accept')
  expect(peer.versions()).toEqual([1])
  expect(peer.trust.missingDescriptors().map(each => each.version)).toEqual([2])
  expect((await peer.trust.submit(descriptor2, 'x')).verdict).toBe('accept')
  expect(peer.versions()).toEqual([1, 2, 3])
  const newest = peer.trust.newest()
  await peer.stop()
  const again = await startPeer({ network, root: peer.directory.paths.root })
  expect(again.versions()).toEqual([1, 2, 3])
  expect(again.trust.newest()).toEqual(newest)
  expect(again.trust.freshUntilMs()).toBe(peer.trust.freshUntilMs())
})

test('stores a document before it returns the verdict', async () => {
  const { network, documents, next } = await makeNetwork()
  const peer = await startPeer({ network, documents })
  for (const document of await next()) await peer.trust.submit(document, 'x')
  const set = await peer.directory.store.readTrust()
  expect(set).toMatchObject({ version: 2, chainId: peer.trust.newest().chainId })
})

test('stores a whole publication in one write, even with a bad document in its middle', async () => {
  const { network, documents, next } = await makeNetwork()
  const peer = await startPeer({ network, documents })
  const { set } = (await peer.directory.store.readTrust())!
  const verdicts = await peer.trust.submitTogether((await next()).toSpliced(1, 0, Buffer.from('garbage')), 'x')
  expect(verdicts.map(each => each.verdict)).toEqual(['accept', 'reject', 'accept', 'accept', 'accept'])
  expect(await peer.directory.store.readTrust()).toMatchObject({ version: 2, set: set + 1 })
  expect(peer.versions()).toEqual([1, 2])
})

test('acts on nothing that it could not store, and reports that until it can', async () => {
  const { network, documents, next } = await makeNetwork()
  const { trust, directory } = await startPeer({ network, documents })
  const [before, publication] = [trust.heads(), await next()]
  vi.spyOn(directory.audit, 'append').mockRejectedValueOnce(new Error('The disk is full.'))
  await expect(trust.submitTogether(publication, 'x')).rejects.toThrow('The disk is full.')
  expect(trust.heads()).toEqual(before)
  expect(trust.problem()).toContain('may have missed a release or a halt. The disk is full.')
  await trust.submitTogether(publication, 'x')
  expect([trust.newest().version, trust.problem()]).toEqual([2, undefined])
})

test('accepts its first documents in any order, and refuses those of another network', async () => {
  const { network, documents } = await makeNetwork()
  const peer = await startPeer({ network, documents: documents.toReversed() })
  expect(peer.versions()).toEqual([1])
  const other = await makeNetwork()
  await expect(startPeer({ network, documents: other.documents })).rejects.toMatchObject({ code: 'WrongNetwork' })
})

test('stores no document that is unsigned, changed, signed by unknown keys, out of order, too large or garbage', async () => {
  const { network, documents, next } = await makeNetwork()
  const peer = await startPeer({ network, documents })
  const before = await peer.directory.store.readTrust()
  const { chainId } = peer.trust.newest()
  const good = await next()
  const stranger = await makeNetwork()
  const unsigned = (document: Uint8Array) => {
    const parsed = JSON.parse(Buffer.from(document).toString()) as object
    return Buffer.from(JSON.stringify({ ...parsed, signatures: [] }))
  }
  const bad = [
    ...good.slice(0, 3).map(unsigned),
    ...good.slice(0, 3).map(document =>
      Buffer.from(
        Buffer.from(document)
          .toString()
          .replace(/"version":(\d)/, '"version":9$1')
      )
    ),
    ...stranger.documents,
    ...(await stranger.next()),
    encodeDescriptor(createDescriptor(network, 2, chainId)),
    encodeDescriptor({ ...createDescriptor(network, 1, network), title: 'Another version 1' }),
    encodeDescriptor(createDescriptor(network, 3, chainId)),
    encodeDescriptor({ ...createDescriptor(network, 2, chainId), notes: 'x'.repeat(4000) }).subarray(10),
    Buffer.alloc(300 * 1024, 0x7b),
    Buffer.from('garbage'),
    new Uint8Array()
  ]
  for (const document of bad) expect((await peer.trust.submit(document, 'x')).verdict).not.toBe('accept')
  expect(await peer.directory.store.readTrust()).toEqual(before)
  expect(peer.versions()).toEqual([1])
  for (const document of good) expect((await peer.trust.submit(document, 'x')).verdict).toBe('accept')
  expect(peer.versions()).toEqual([1, 2])
})

test('writes each change of trust to the audit log before it reports the change', async () => {
  const network = await makeNetwork()
  const peer = await startPeer({ network: network.network, documents: network.documents })
  const heard: number[] = []
  peer.trust.onChange(() => heard.push(peer.directory.audit.head().seq))
  for (const document of await network.next()) await peer.trust.submit(document, 'a neighbour')
  await peer.trust.submit(await signHaltDocument(network, 2), 'a neighbour')
  await peer.trust.submit((await signForkedVersion(network)).targets, 'another one')
  await peer.trust.submit((await signKeyRotation(network, ['timestamp'])).root, 'the operator')
  await peer.trust.submit(Buffer.from('garbage'), 'a stranger')
  const chainId = peer.trust.newest().chainId.slice(0, 16)
  await peer.stop()
  const lines = (await loadAuditLogTail(peer.directory.paths.root, 100)).map(
    line => JSON.parse(line) as Record<string, unknown>
  )
  const after = lines.slice(lines.findIndex(({ from }) => from === 'a neighbour'))
  expect(after.map(({ event, role, version, chainId: chain, from }) => [event, role ?? version, chain, from])).toEqual([
    ...['targets', 'snapshot', 'timestamp'].map(role => [
      'trusted',
      role,
      expect.any(String) as unknown,
      'a neighbour'
    ]),
    ['trusted', 'descriptor', chainId, 'a neighbour'],
    ['trusted', 'halt', chainId, 'a neighbour'],
    ['halted', 2, chainId, undefined],
    ['trusted', 'targets', chainId, 'another one'],
    ['forked', 2, chainId, undefined],
    ['trusted', 'root', chainId, 'the operator'],
    ['rotated', undefined, undefined, undefined],
    ['refused', undefined, undefined, 'a stranger']
  ])
  // Each listener was called only after its document had been written to the audit log.
  const sets = after.filter(({ event }) => event === 'trusted').map(({ seq }) => seq)
  expect(heard).toHaveLength(sets.length)
  for (const [i, seq] of heard.entries()) expect(seq).toBeGreaterThanOrEqual(sets[i] as number)
})

test('adds the trusted documents to the audit log if a crash prevented their entry', async () => {
  const { network, documents } = await makeNetwork()
  const peer = await startPeer({ network, documents })
  const { root } = peer.directory.paths
  await peer.stop()
  const directory = await openDataDirectory(root)
  const stored = (await directory.store.readTrust())!
  expect(directory.audit.setAtStart).toBe(stored.set)
  const set = await directory.store.writeTrust(stored)
  await directory.close()
  await (await startPeer({ network, root })).stop()
  const last = (await loadAuditLogTail(root, 1)).map(line => JSON.parse(line) as Record<string, unknown>)
  expect(last).toMatchObject([{ event: 'recovered', set, root: 1, targets: 1, snapshot: 1, timestamp: 1, version: 1 }])
})

test('asks for an update only if the right keys have signed an unreadable document', async () => {
  const { network, documents, sign, state } = await makeNetwork()
  const peer = await startPeer({ network, documents })
  const body = { ...state().roots[0]!.signed, version: 2, keys: 'of a new kind' }
  const forged = await (await makeNetwork()).sign('root', body)
  expect(await peer.trust.submit(forged, 'x')).toMatchObject({ verdict: 'reject' })
  expect(peer.unreadable).toEqual([])
  expect(await peer.trust.submit(await sign('root', body), 'x')).toMatchObject({ verdict: 'ignore' })
  expect(peer.unreadable).toHaveLength(1)
})

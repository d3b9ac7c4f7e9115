// Scenario: an upgrade needs two of three authors' signatures. After two authors have signed, one of them finds a fault.

import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type BundleManifest, computeBundleId, type Descriptor } from '@instar/formats'
import {
  buildNextDescriptorHeader,
  createKeystore,
  createNetwork,
  createProposal,
  encodeProposal,
  restoreTrustState
} from '@instar/signer/internal'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { startFakePeer, type FakePeer } from './fake-peer.js'
import { runInstarInProcess } from './in-process.js'

const noKeys = { root: 0, targets: 0, snapshot: 0, timestamp: 0, halt: 0, admission: 0 }
const manifest: BundleManifest = {
  format: 1,
  files: [{ path: 'a.mjs', bytes: 1, sha256: 'ab'.repeat(32), chunks: ['ab'.repeat(32)] }]
}
type Author = 'alice' | 'bob' | 'carol'

let folder: string
let peer: FakePeer
/** The prefix of each author's key id. */
let ids: Readonly<Record<Author, string>>

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-second-thoughts-'))
  const stores = await Promise.all([
    createKeystore(join(folder, 'alice'), 'unencrypted'),
    createKeystore(join(folder, 'bob'), 'unencrypted', { ...noKeys, targets: 1 }),
    createKeystore(join(folder, 'carol'), 'unencrypted', { ...noKeys, targets: 1 })
  ])
  const idOf = (at: number): string => stores[at]!.keysFor('targets')[0]!.key.keyId.slice(0, 8)
  ids = { alice: idOf(0), bob: idOf(1), carol: idOf(2) }
  const keys = stores.flatMap(each => each.keys)
  const created = await createNetwork({
    keystore: {
      directory: folder,
      keys,
      keysFor: role => keys.flatMap(each => (each.role === role ? (each.signer ?? []) : []))
    },
    descriptor: network => descriptorOf({ network, version: 1, previous: network }, 'Genesis'),
    nowMs: Date.now() - 1000,
    thresholds: { targets: 2 }
  })
  await mkdir(join(folder, '.instar'), { mode: 0o700 })
  peer = await startFakePeer(join(folder, '.instar'), created.network)
  await peer.submit({ documents: Object.values(created.documents), descriptor: created.descriptor })
  const trusted = restoreTrustState(created.network, (await peer.trustDocuments()).documents)
  for (const title of ['faulty', 'mended']) {
    const descriptor = descriptorOf(buildNextDescriptorHeader(trusted), title)
    const proposal = createProposal('upgrade', { descriptor, manifests: [manifest] }, { trusted, nowMs: Date.now() })
    await writeFile(join(folder, `${title}.json`), encodeProposal(proposal))
  }
})
afterEach(async () => {
  await peer.close()
  await rm(folder, { recursive: true })
})

function descriptorOf(place: Pick<Descriptor, 'network' | 'version' | 'previous'>, title: string): Descriptor {
  const createdAt = '2030-01-01T00:00:00Z'
  return {
    format: 1,
    ...place,
    title,
    notes: '',
    createdAt,
    runtime: '>=0.0.0',
    supersedes: [],
    classes: [
      {
        ...(place.version === 1 ? {} : { oldClass: 'Set' }),
        newClass: 'Set',
        bundle: computeBundleId(manifest),
        entry: 'a.mjs',
        compatible: place.version > 1,
        transform: 'none',
        state: 'managed',
        durability: 'os',
        back: place.version === 1 ? 'none' : 'exact',
        schedule: { strategy: { type: 'eager' }, deadline: createdAt, deadlineSpreadMs: 0 },
        probationMs: 0,
        stableMs: 0,
        retirement: { quietMs: 0 }
      }
    ]
  }
}

const proposal = (command: 'sign' | 'discard' | 'show', title: string, ...more: string[]) =>
  runInstarInProcess(folder, ['proposal', command, `${title}.json`, ...more])

it('lists the signers of an upgrade when an author discards it, and lets that author sign the next one', async () => {
  for (const author of ['alice', 'bob'])
    expect(await proposal('sign', 'faulty', '--keys', author, '--yes')).toMatchObject({
      code: author === 'alice' ? 5 : 0
    })

  // Alice still has the signed file, so she sees Bob's signature too.
  const hers = await proposal('discard', 'faulty', '--keys', 'alice', '--yes')
  expect(hers).toMatchObject({ code: 0, err: '' })
  const both = [ids.alice, ids.bob].sort().join(', ')
  expect(hers.out).toContain(`known signatures: 2 of the 2 that it needs (${both})`)
  expect(await proposal('sign', 'mended', '--keys', 'alice', '--yes')).toMatchObject({ code: 5 })

  // Bob has only the corrected proposal file, not the faulty proposal that he signed.
  expect((await proposal('sign', 'mended', '--keys', 'bob', '--yes')).err).toContain('instar proposal discard')
  expect((await proposal('discard', 'mended', '--keys', 'bob', '--yes')).out).toContain(`that it needs (${both})`)
  expect(await proposal('sign', 'mended', '--keys', 'bob', '--yes')).toMatchObject({ code: 0, err: '' })

  // Carol is warned about the discarded proposal, although she never signed it.
  expect((await proposal('show', 'mended')).out).toContain(`after 2 keys had signed it (${both})`)
  expect((await proposal('discard', 'mended', '--keys', 'carol', '--yes')).err).toContain('have signed nothing')
})

it('discards nothing without a confirmation', async () => {
  await proposal('sign', 'faulty', '--keys', 'alice', '--yes')
  expect((await runInstarInProcess(folder, ['proposal', 'discard', 'faulty.json', '--keys', 'alice'], 'n')).code).toBe(
    4
  )
  expect((await proposal('discard', 'faulty', '--keys', 'alice', '--dry-run')).out).toContain('were not discarded')
  expect((await proposal('sign', 'mended', '--keys', 'alice', '--yes')).err).toContain('ProposalConflict')
})

import { encodeDescriptor, type Json } from '@instar/formats'
import { beforeAll, describe, expect, it } from 'vitest'
import {
  buildDelegatedRoleBody,
  buildSnapshotBody,
  buildTargetsBody,
  signDocument
} from '../../src/authoring/document-bodies.js'
import type { JsonObject } from '../../src/metadata/canonical-json.js'
import { haltTargetPath } from '../../src/metadata/halt.js'
import {
  buildNextDescriptorHeader,
  createEmptyTrustState,
  createKeyPair,
  listDocumentsToStore,
  listTrustedUpgrades,
  restoreTrustState,
  trustFreshUntilMs,
  verifyTrustDocument
} from '../../src/internal.js'
import {
  applyDocuments,
  buildDelegations,
  createTestHaltOrder,
  createTestNetwork,
  dayMs,
  descriptorAt,
  expiresAfter,
  formatVerdict,
  nextDescriptor,
  nowMs,
  signHalt,
  signTargets,
  signTimestamp,
  tamper,
  type TestNetwork,
  toTargetEntry
} from '../network-kit.js'

let net: TestNetwork
beforeAll(async () => {
  net = await createTestNetwork()
})

const genesis = () => net.created.descriptor

describe('arbitrary software', () => {
  it('ignores a document signed by an unknown key, because newer trust documents may list the key', async () => {
    const document = await signTargets(2, [genesis(), nextDescriptor(net.state)], [createKeyPair()])
    expect(formatVerdict(net.state, document)).toBe('ignore NeedsNewerTrust')
  })

  it('rejects a document with a wrong signature under the key id of an author', async () => {
    const document = await signTargets(2, [genesis()], [createKeyPair()])
    const forged = tamper(document, parsed => {
      ;(parsed.signatures[0] as { keyid: Json }).keyid = net.key('targets').key.keyId
    })
    expect(formatVerdict(net.state, forged)).toBe('reject BadSignature')
  })

  it('rejects a document without signatures', async () => {
    const document = await signTargets(2, [genesis()], [])
    expect(formatVerdict(net.state, document)).toBe('reject Unsigned')
  })

  it('ignores an online key that signs targets', async () => {
    const document = await signTargets(2, [genesis()], [net.key('timestamp')])
    expect(formatVerdict(net.state, document)).toBe('ignore NeedsNewerTrust')
  })

  it('rejects a signed document if any bit is changed', async () => {
    const document = await signTimestamp(2, 1, net.key('timestamp'))
    for (let i = 0; i < document.byteLength; i++) {
      const altered = document.slice()
      altered[i]! ^= 1
      const result = verifyTrustDocument(net.state, altered, nowMs)
      expect(result.verdict.verdict, `byte ${i}`).not.toBe('accept')
      expect(result.state).toBe(net.state)
    }
  })

  it('ignores a descriptor that no targets document lists', () => {
    expect(formatVerdict(net.state, nextDescriptor(net.state))).toBe('ignore NeedsNewerTrust')
  })

  it('rejects a descriptor of another network', () => {
    const place = { network: 'ab'.repeat(32), version: 1, previous: 'ab'.repeat(32) }
    expect(formatVerdict(net.state, encodeDescriptor(descriptorAt(place)))).toBe('reject WrongNetwork')
  })

  it('ignores a descriptor whose predecessor is not the previous version', async () => {
    const descriptor = encodeDescriptor(
      descriptorAt({ ...buildNextDescriptorHeader(net.state), previous: 'cd'.repeat(32) })
    )
    const state = applyDocuments(net.state, [await signTargets(2, [genesis(), descriptor], [net.key('targets')])])
    expect(formatVerdict(state, descriptor)).toBe('ignore WrongPredecessor')
  })

  it('does not trust a version that skips one', async () => {
    const place = { ...buildNextDescriptorHeader(net.state), version: 3 }
    const descriptor = encodeDescriptor(descriptorAt(place))
    const state = applyDocuments(net.state, [
      await signTargets(2, [genesis(), undefined, descriptor], [net.key('targets')])
    ])
    expect(formatVerdict(state, descriptor)).toBe('ignore NeedsNewerTrust')
    expect(listTrustedUpgrades(state).map(each => each.version)).toEqual([1])
  })

  it('ignores a halt that an author or an online key signed', async () => {
    const governed = await createTestNetwork({ halt: 1 })
    for (const role of ['targets', 'timestamp', 'root'] as const) {
      const document = await signHalt(1, [createTestHaltOrder(governed.state, 1)], [governed.key(role)])
      expect(formatVerdict(governed.state, document)).toBe('ignore NeedsNewerTrust')
    }
  })

  it('does not confuse two delegated roles, although both use TUF targets', async () => {
    // Use one key for both roles, so that halt and admission documents differ only in their signed bodies.
    const keys = [createKeyPair()]
    const delegations = buildDelegations({ halt: keys, admission: keys })
    const state = applyDocuments(net.state, [
      await signTargets(2, [genesis()], [net.key('targets')], expiresAfter(dayMs), delegations)
    ])
    const halt = await signHalt(1, [createTestHaltOrder(state, 1)], keys)
    const relabelled = tamper(halt, parsed => (parsed.signed['instar'] = { role: 'admission' }))
    expect(formatVerdict(state, relabelled)).toBe('reject BadSignature')
    const unlabelled = tamper(halt, parsed => delete parsed.signed['instar'])
    expect(formatVerdict(state, unlabelled)).toBe('ignore NeedsNewerTrust')
    expect(formatVerdict(state, halt)).toBe('accept')
  })
})

describe('wrong length or hash', () => {
  it('ignores a descriptor with another length than the signed one', async () => {
    const descriptor = nextDescriptor(net.state)
    const entries = [
      [1, toTargetEntry(genesis())],
      [2, { ...toTargetEntry(descriptor), byteLength: descriptor.byteLength + 1 }]
    ] as const
    const state = applyDocuments(net.state, [
      await signDocument(buildTargetsBody(2, entries, expiresAfter(dayMs), buildDelegations({})), [net.key('targets')])
    ])
    expect(formatVerdict(state, descriptor)).toBe('ignore WrongLength')
  })

  it('keeps a version if later targets state a wrong length for it, even at new peers', async () => {
    const entries = [[1, { ...toTargetEntry(genesis()), byteLength: genesis().byteLength + 1 }]] as const
    const later2 = await signDocument(buildTargetsBody(2, entries, expiresAfter(dayMs), buildDelegations({})), [
      net.key('targets')
    ])
    const running = applyDocuments(net.state, [later2])
    const stored = listDocumentsToStore(running).map(({ bytes }) => bytes)
    const again = restoreTrustState(net.network, stored)
    const late = applyDocuments(createEmptyTrustState(net.network), [...stored].reverse().concat(stored))
    for (const state of [running, again, late])
      expect(listTrustedUpgrades(state).map(each => each.version)).toEqual([1])
  })

  it('ignores a descriptor with another hash than the signed one', async () => {
    const [named, other] = [nextDescriptor(net.state, 'named'), nextDescriptor(net.state, 'other')]
    const state = applyDocuments(net.state, [await signTargets(2, [genesis(), named], [net.key('targets')])])
    expect(formatVerdict(state, other)).toBe('ignore NeedsNewerTrust')
    expect(formatVerdict(state, named)).toBe('accept')
  })

  it.each([{ hashes: { sha256: 'ab'.repeat(32) } }, { length: 9 }])(
    'does not count as fresh if the snapshot states a wrong %o for the targets',
    async more => {
      const named = buildSnapshotBody(2, { targets: 1, halt: 1, admission: 1 }, expiresAfter(dayMs))
      const body = { ...named, meta: { ...(named['meta'] as JsonObject), 'targets.json': { version: 1, ...more } } }
      const state = applyDocuments(net.state, [
        await signDocument(body, [net.key('snapshot')]),
        await signTimestamp(2, 2, net.key('timestamp'))
      ])
      expect(state.snapshot?.version).toBe(2)
      expect(trustFreshUntilMs(state)).toBe(0)
    }
  )

  it.each([{ length: 9 }, { hashes: { sha256: 'ab'.repeat(32) } }])(
    'rejects a halt whose content does not match its stated %o',
    async more => {
      const keys = [createKeyPair()]
      const delegations = buildDelegations({ halt: keys })
      const state = applyDocuments(net.state, [
        await signTargets(2, [genesis()], [net.key('targets')], expiresAfter(dayMs), delegations)
      ])
      const order = { ...createTestHaltOrder(state, 1) }
      const body = buildDelegatedRoleBody('halt', 1, [[haltTargetPath(1), order]], expiresAfter(dayMs)) as {
        targets: JsonObject
      }
      const targets = { [haltTargetPath(1)]: { ...(body.targets[haltTargetPath(1)] as JsonObject), ...more } }
      expect(formatVerdict(state, await signDocument({ ...body, targets }, keys))).toBe('reject BadMetadata')
    }
  )
})

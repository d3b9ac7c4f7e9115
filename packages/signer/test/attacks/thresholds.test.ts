import { ECDH, createPublicKey } from 'node:crypto'
import type { Json } from '@instar/formats'
import { beforeAll, describe, expect, it } from 'vitest'
import { buildTargetsBody, signBody, signDocument } from '../../src/authoring/document-bodies.js'
import { toKeyJson } from '../../src/metadata/public-key.js'
import { encodeCanonicalJson, hashCanonicalJson } from '../../src/metadata/canonical-json.js'
import { encodeDocument } from '../../src/metadata/document.js'
import {
  createKeyPair,
  listTrustedUpgrades,
  listUnresolvedForks,
  verifyTrustDocument,
  type Signer
} from '../../src/internal.js'
import {
  applyDocuments,
  buildDelegations,
  buildRootWithSigners,
  createTestNetwork,
  dayMs,
  expiresAfter,
  formatVerdict,
  nextDescriptor,
  nowMs,
  signersByRole,
  signTargets,
  tamper,
  type TestNetwork,
  toTargetEntry
} from '../network-kit.js'

let net: TestNetwork
/** A network in which two of the three authors must sign. */
let council: TestNetwork
beforeAll(async () => {
  net = await createTestNetwork()
  council = await createTestNetwork({ targets: 3, root: 3 })
})

const genesis = () => net.created.descriptor
const freshKeys = () => [createKeyPair(), createKeyPair()]
/** Returns the elliptic curve point of a PEM public key, in hexadecimal. */
const pointOf = (pem: string) =>
  createPublicKey(pem).export({ format: 'der', type: 'spki' }).subarray(-65).toString('hex')

describe('a threshold', () => {
  it('ignores targets with too few signatures, and accepts them with enough', async () => {
    const one = await signTargets(2, [council.created.descriptor], [council.key('targets', 0)])
    const two = await signTargets(
      2,
      [council.created.descriptor],
      [council.key('targets', 0), council.key('targets', 2)]
    )
    expect(formatVerdict(council.state, one)).toBe('ignore NeedsNewerTrust')
    expect(formatVerdict(council.state, two)).toBe('accept')
  })

  it('rejects a duplicate signature', async () => {
    const document = await signTargets(2, [council.created.descriptor], [council.key('targets')])
    const doubled = tamper(document, parsed => parsed.signatures.push(parsed.signatures[0]!))
    expect(formatVerdict(council.state, doubled)).toBe('reject DuplicateSignature')
  })

  it('rejects one key under two ids', async () => {
    const keys = signersByRole(net)
    const body = buildRootWithSigners(2, keys) as unknown as { keys: Record<string, Json> }
    const [id] = Object.keys(body.keys)
    const second = { ...body, keys: { ...body.keys, ['ef'.repeat(32)]: body.keys[id!]! } }
    expect(formatVerdict(net.state, await signDocument(second, keys.root))).toBe('reject BadMetadata')
  })

  it('rejects one key in two forms', async () => {
    const keys = signersByRole(net)
    const body = buildRootWithSigners(2, keys) as unknown as { keys: Record<string, Record<string, Json>> }
    const [id] = Object.keys(body.keys)
    const form = { ...body.keys[id!], note: 'the same key' }
    const second = { ...body, keys: { ...body.keys, [hashCanonicalJson(form)]: form } }
    expect(formatVerdict(net.state, await signDocument(second, keys.root))).toBe('reject BadMetadata')
  })

  it('rejects a role that names a key twice', async () => {
    const keys = signersByRole(net)
    const twice = [keys.targets[0]!, keys.targets[0]!]
    const document = await signDocument(buildRootWithSigners(2, { ...keys, targets: twice }, { targets: 2 }), keys.root)
    expect(formatVerdict(net.state, document)).toBe('reject BadMetadata')
  })

  it('rejects more than 16 signatures without verifying any', async () => {
    const strangers = Array.from({ length: 17 }, createKeyPair)
    expect(formatVerdict(net.state, await signTargets(2, [genesis()], strangers))).toBe('reject TooManySignatures')
  })

  it('treats copies with different signatures as one document, and keeps all signatures', async () => {
    const authors = [0, 1, 2].map(i => council.key('targets', i))
    const body = encodeCanonicalJson(
      buildTargetsBody(2, [[1, toTargetEntry(council.created.descriptor)]], expiresAfter(dayMs), buildDelegations({}))
    )
    const [a, b, c] = await Promise.all(authors.map(author => signBody(body, author)))
    const one = applyDocuments(council.state, [encodeDocument(body, [a!, b!]), encodeDocument(body, [b!, c!])])
    const other = applyDocuments(council.state, [encodeDocument(body, [b!, c!]), encodeDocument(body, [a!, b!])])
    expect(one.targets?.signatures).toHaveLength(3)
    expect(one.targets?.hash).toBe(other.targets?.hash)
    expect(one.targetsEvidence).toEqual([])
  })

  it('rejects one key under two ids in the delegations of targets too', async () => {
    const [key] = signersByRole(net).targets
    const form = { ...(toKeyJson(key!.key) as Record<string, Json>), note: 'the same key' }
    const ids = [key!.key.keyId, hashCanonicalJson(form)]
    const role = { name: 'halt', keyids: ids, threshold: 2, terminating: true, paths: ['halt/*'] }
    for (const twice of [{ [ids[0]!]: toKeyJson(key!.key), [ids[1]!]: form }, { [ids[0]!]: form }]) {
      const delegations = { keys: twice, roles: [role] }
      const document = await signTargets(2, [genesis()], [key!], expiresAfter(dayMs), delegations)
      expect(formatVerdict(net.state, document)).toBe('reject BadMetadata')
    }
  })

  it.each([
    ['compressed', '3039301306072a8648ce3d020106082a8648ce3d030107032200'],
    ['hybrid', '3059301306072a8648ce3d020106082a8648ce3d030107034200']
  ] as const)('rejects one ECDSA key in a second encoding, with a %s point', async (encoding, prefix) => {
    const pair = createKeyPair('ecdsa-sha2-nistp256')
    const point = ECDH.convertKey(pointOf(pair.key.public), 'prime256v1', 'hex', 'hex', encoding)
    const lines = Buffer.from(prefix + point, 'hex')
      .toString('base64')
      .replace(/^(.{64})/, '$1\n')
    const text = `-----BEGIN PUBLIC KEY-----\n${lines}\n-----END PUBLIC KEY-----\n`
    const form = { ...(toKeyJson(pair.key) as Record<string, Json>), keyval: { public: text } }
    expect(createPublicKey(text).export({ format: 'jwk' })).toEqual(
      createPublicKey(pair.key.public).export({ format: 'jwk' })
    )
    const keys = signersByRole(net)
    const body = buildRootWithSigners(2, { ...keys, targets: [pair] }) as unknown as { keys: Record<string, Json> }
    const second = { ...body, keys: { ...body.keys, [hashCanonicalJson(form)]: form } }
    expect(formatVerdict(net.state, await signDocument(second, keys.root))).toBe('reject BadMetadata')
    expect(formatVerdict(net.state, await signDocument(body, keys.root))).toBe('accept')
  })

  it('counts two different signatures by one ECDSA key once', async () => {
    const pair = createKeyPair('ecdsa-sha2-nistp256')
    const keys = { ...signersByRole(net), targets: [pair, createKeyPair()] }
    const state = applyDocuments(net.state, [
      await signDocument(buildRootWithSigners(2, keys, { targets: 2 }), signersByRole(net).root)
    ])
    const [one, again] = [await signTargets(2, [genesis()], [pair]), await signTargets(2, [genesis()], [pair])]
    const { signatures } = JSON.parse(Buffer.from(again).toString()) as { signatures: Json[] }
    const both = tamper(one, parsed => parsed.signatures.push(...signatures))
    expect(formatVerdict(state, both)).toBe('reject DuplicateSignature')
    expect(formatVerdict(applyDocuments(state, [one]), again)).toBe('ignore NeedsNewerTrust')
  })
})

describe('a new root', () => {
  it('needs enough signatures by the keys of the old root and by its own', async () => {
    const keys = { ...signersByRole(council), root: freshKeys() }
    const body = buildRootWithSigners(2, keys, { root: 2 })
    const old = signersByRole(council).root
    const by = async (...signers: Signer[]) => formatVerdict(council.state, await signDocument(body, signers))
    expect(await by(old[0]!, ...keys.root)).toBe('reject ThresholdNotMet')
    expect(await by(old[0]!, old[1]!, keys.root[0]!)).toBe('reject ThresholdNotMet')
    expect(await by(...keys.root)).toBe('reject ThresholdNotMet')
    expect(await by(old[0]!, old[1]!, ...keys.root)).toBe('accept')
  })
})

describe('an unknown algorithm', () => {
  it('may be listed for a role, but its signatures never count', async () => {
    const keys = signersByRole(net)
    const body = buildRootWithSigners(2, keys) as unknown as {
      keys: object
      roles: Record<string, { keyids: string[] }>
    }
    const future = { keytype: 'lattice', scheme: 'lattice-1', keyval: { public: 'x' } }
    const id = hashCanonicalJson(future)
    const targets = { threshold: 1, keyids: [...body.roles['targets']!.keyids, id] }
    const root = { ...body, keys: { ...body.keys, [id]: future }, roles: { ...body.roles, targets } }
    const state = applyDocuments(net.state, [await signDocument(root, keys.root)])
    expect(state.roots).toHaveLength(2)
    expect(state.targets?.version).toBe(1)

    const both = { ...root, roles: { ...root.roles, targets: { ...targets, threshold: 2 } } }
    const strict = applyDocuments(net.state, [await signDocument(both, keys.root)])
    const document = tamper(await signTargets(2, [net.created.descriptor], [net.key('targets')]), parsed =>
      parsed.signatures.push({ keyid: id, sig: 'ab'.repeat(64) })
    )
    expect(formatVerdict(strict, document)).toBe('ignore NeedsNewerTrust')
  })
})

describe('a hostile publisher with one key of a threshold of two', () => {
  it('cannot publish alone, nor with an altered signature of a colleague', async () => {
    const [own, colleague] = signersByRole(council).targets
    const honest = nextDescriptor(council.state, 'honest')
    const evil = nextDescriptor(council.state, 'evil')
    const first = council.created.descriptor
    const signed = await signTargets(2, [first, honest], [own!, colleague!])
    const { signatures } = JSON.parse(Buffer.from(signed).toString()) as { signatures: Json[] }
    const forged = await signTargets(2, [first, evil], [own!])
    const attempts = {
      alone: forged,
      twice: tamper(forged, parsed => parsed.signatures.push(parsed.signatures[0]!)),
      copied: tamper(forged, parsed => {
        parsed.signatures = signatures
      }),
      renamed: tamper(forged, parsed => {
        const [mine] = parsed.signatures as { keyid: string; sig: string }[]
        parsed.signatures.push({ ...mine!, keyid: colleague!.key.keyId })
      }),
      rotating: await signDocument(buildRootWithSigners(2, { ...signersByRole(council), targets: [own!] }), [own!])
    }
    for (const [name, document] of Object.entries(attempts)) {
      expect(verifyTrustDocument(council.state, document, nowMs).state, name).toBe(council.state)
    }
    const state = applyDocuments(council.state, [signed, ...Object.values(attempts), evil, honest])
    expect(listTrustedUpgrades(state).at(-1)?.descriptorHash).toBe(toTargetEntry(honest).hash)
    expect(listUnresolvedForks(state)).toEqual([])
  })
})

import { beforeAll, describe, expect, it } from 'vitest'
import { stopIfHanging } from '../../../../test/fixtures/stop-if-hanging.js'
import { signDocument } from '../../src/authoring/document-bodies.js'
import { toKeyJson } from '../../src/metadata/public-key.js'
import { hashCanonicalJson, type JsonObject } from '../../src/metadata/canonical-json.js'
import { canonicaliseEnvelope } from '../../src/metadata/document.js'
import { createKeyPair } from '../../src/internal.js'
import {
  buildDelegations,
  buildRootWithSigners,
  createTestNetwork,
  dayMs,
  expiresAfter,
  formatVerdict,
  nowMs,
  signersByRole,
  signTargets,
  type TestNetwork
} from '../network-kit.js'

let net: TestNetwork
beforeAll(async () => {
  net = await createTestNetwork({ halt: 1, admission: 1 })
})

const halt = () => net.key('halt').key.keyId
const admission = () => net.key('admission').key.keyId

describe('endless data', () => {
  const forge = (signed: string, keyId = net.key('targets').key.keyId) =>
    Buffer.from(`{"signatures":[{"keyid":"${keyId}","sig":"${'ab'.repeat(64)}"}],"signed":${signed}}`)
  const frame = (targets: string, role = 'targets') =>
    `{"_type":"${role}","expires":"2031-01-01T00:00:00Z","spec_version":"1.0.31","targets":{${targets}},"version":7}`
  const entries = (count: number) =>
    Array.from(
      { length: count },
      (_, i) => `"upgrades/${i + 1}":{"hashes":{"sha256":"${'ab'.repeat(32)}"},"length":9}`
    ).join()

  it('refuses documents that are too large for their role', () => {
    expect(formatVerdict(net.state, new Uint8Array(256 * 1024 + 1).fill(0x20))).toBe('reject TooLarge')
    expect(formatVerdict(net.state, forge(frame(entries(200), 'timestamp')))).toBe('reject TooLarge')
    expect(formatVerdict(net.state, forge(frame(entries(700), 'root')))).toBe('reject TooLarge')
  })

  it('refuses deep nesting and many keys before JSON.parse', () => {
    expect(formatVerdict(net.state, Buffer.from('['.repeat(60_000)))).toBe('reject TooDeep')
    expect(formatVerdict(net.state, Buffer.from(`[${'0,'.repeat(60_000)}0]`))).toBe('reject TooManyItems')
    // This object is not closed, so JSON.parse would give another verdict.
    expect(formatVerdict(net.state, Buffer.from(`{${'"":0,'.repeat(40_000)}`))).toBe('reject TooManyItems')
  })

  it('checks the signature of a large document before it reads the content', () => {
    const forged = forge(frame(`${entries(560)},"malformed":1`))
    expect(forged.byteLength).toBeGreaterThan(60_000)
    expect(formatVerdict(net.state, forged)).toBe('reject BadSignature')
  })

  it('checks that it knows the key before it computes the canonical form', () => {
    const signed = frame('"fraction":0.5')
    expect(formatVerdict(net.state, forge(signed))).toBe('reject NotCanonical')
    expect(formatVerdict(net.state, forge(signed, 'cd'.repeat(32)))).toBe('ignore NeedsNewerTrust')
  })

  it('computes the canonical form in linear time', () => {
    const signed = JSON.parse(frame(entries(100_000))) as JsonObject
    const envelope = { role: 'targets', version: 7, expiresMs: nowMs, signed, signatures: [] } as const
    expect(stopIfHanging(() => canonicaliseEnvelope(envelope)).verdict).toBe('accept')
  })

  it('refuses a halt or admission document that is too large, and does not read the content of a forged one', () => {
    const own = (role: string, entries: string) =>
      `{"_type":"targets","expires":"2031-01-01T00:00:00Z","instar":{"role":"${role}"},"spec_version":"1.0.31","targets":{${entries}},"version":7}`
    expect(formatVerdict(net.state, forge(own('halt', entries(200)), halt()))).toBe('reject TooLarge')
    expect(formatVerdict(net.state, forge(own('admission', entries(700)), admission()))).toBe('reject TooLarge')
    const forged = forge(own('admission', `${entries(550)},"malformed":1`), admission())
    expect(formatVerdict(net.state, forged)).toBe('reject BadSignature')
  })

  it('refuses too many keys or signatures in a root and in delegations', async () => {
    const keys = Array.from({ length: 65 }, () => createKeyPair())
    const table = Object.fromEntries(keys.map(({ key }) => [key.keyId, toKeyJson(key)]))
    const role = { name: 'halt', keyids: [keys[0]!.key.keyId], threshold: 1, terminating: true, paths: ['halt/*'] }
    const targets = await signTargets(2, [net.created.descriptor], signersByRole(net).targets, expiresAfter(dayMs), {
      keys: table,
      roles: [role]
    })
    expect(formatVerdict(net.state, targets)).toBe('reject BadMetadata')
    const root = await signDocument(
      { ...buildRootWithSigners(2, signersByRole(net)), keys: table },
      signersByRole(net).root
    )
    expect(formatVerdict(net.state, root)).toBe('reject BadMetadata')
    const crowd = buildDelegations({ halt: keys.slice(0, 17) })
    const many = await signTargets(2, [net.created.descriptor], signersByRole(net).targets, expiresAfter(dayMs), crowd)
    expect(formatVerdict(net.state, many)).toBe('reject BadMetadata')
  })

  it('checks the signature of a root with as many keys as fit before it reads them', () => {
    const table = Array.from({ length: 330 }, (_, i) => {
      const json = { keytype: 'ed25519', scheme: 'ed25519', keyval: { public: i.toString(16).padStart(64, '0') } }
      return `"${hashCanonicalJson(json)}":${JSON.stringify(json)}`
    })
    const root = `{"_type":"root","consistent_snapshot":true,"expires":"2031-01-01T00:00:00Z","keys":{${table.join()}},"roles":{},"spec_version":"1.0.31","version":2}`
    const forged = forge(root, net.key('root').key.keyId)
    expect(forged.byteLength).toBeGreaterThan(60_000)
    expect(forged.byteLength).toBeLessThan(64 * 1024)
    expect(formatVerdict(net.state, forged)).toBe('reject BadSignature')
  })
})

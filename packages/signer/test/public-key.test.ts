import { createPublicKey, generateKeyPairSync, sign } from 'node:crypto'
import type { Json } from '@instar/formats'
import { describe, expect, it } from 'vitest'
import { hashCanonicalJson, type JsonObject } from '../src/metadata/canonical-json.js'
import { parseSignatures } from '../src/metadata/document.js'
import {
  createPublicKeyFromText,
  isValidSignature,
  readKeyJson,
  signatureSchemes,
  toCanonicalPublicKey,
  toKeyJson
} from '../src/metadata/public-key.js'
import { createKeyPair } from '../src/internal.js'

const bytes = Buffer.from('what is signed')
const read = (json: Json) => readKeyJson(hashCanonicalJson(json), json)

describe.each(signatureSchemes)('a key for %s', scheme => {
  it('is the same after it was written to metadata and read again', () => {
    const { key } = createKeyPair(scheme)
    expect(read(toKeyJson(key))).toEqual(key)
  })

  it('verifies only signatures by its private key', async () => {
    const pair = createKeyPair(scheme)
    const sig = Buffer.from(await pair.sign(bytes)).toString('hex')
    expect(isValidSignature(pair.key, bytes, sig)).toBe(true)
    expect(isValidSignature(pair.key, Buffer.from('other'), sig)).toBe(false)
    expect(isValidSignature(createKeyPair(scheme).key, bytes, sig)).toBe(false)
    for (const other of [
      sig.toUpperCase(),
      `${sig}0`,
      `${sig}00`,
      `${sig}zz`,
      `${sig}\n`,
      ` ${sig}`,
      `0x${sig}`,
      sig.slice(2),
      ''
    ])
      expect(isValidSignature(pair.key, bytes, other)).toBe(false)
  })

  it('is refused with another id or an additional field', () => {
    const json = toKeyJson(createKeyPair(scheme).key)
    expect(() => readKeyJson('0'.repeat(64), json)).toThrow(TypeError)
    expect(() => read({ ...json, note: 'mine' })).toThrow(TypeError)
    expect(() => read({ ...json, keyval: {} })).toThrow(TypeError)
  })
})

describe('one key has one id', () => {
  const { publicKey } = generateKeyPairSync('ec', { namedCurve: 'prime256v1' })
  const key = toCanonicalPublicKey(publicKey)
  const der = publicKey.export({ format: 'der', type: 'spki' })
  const lines = (bytes: Buffer) => bytes.toString('base64').replace(/(.{64})/g, '$1\n')
  const pemOf = (bytes: Buffer) => `-----BEGIN PUBLIC KEY-----\n${lines(bytes)}\n-----END PUBLIC KEY-----\n`
  const point = der.subarray(-64)
  const compressed = Buffer.concat([
    Buffer.from('3039301306072a8648ce3d020106082a8648ce3d030107032200', 'hex'),
    Buffer.from([2 + (point[63]! & 1)]),
    point.subarray(0, 32)
  ])

  it('uses the form that OpenSSL writes', () => {
    expect(key.public).toBe(publicKey.export({ format: 'pem', type: 'spki' }))
    expect(pemOf(der)).toBe(key.public)
  })

  it('gives an imported compressed point the same id', () => {
    expect(toCanonicalPublicKey(createPublicKey(pemOf(compressed)))).toEqual(key)
  })

  it.each([
    ['a compressed point', pemOf(compressed)],
    ['no last line end', key.public.slice(0, -1)],
    ['an additional line end', `${key.public}\n`],
    ['Windows line ends', key.public.replaceAll('\n', '\r\n')],
    ['spaces', key.public.replace('\n', ' \n')],
    ['a header', key.public.replace('\n', '\nProc-Type: 4\n')],
    ['one long line', key.public.replace(/(.{64})\n/, '$1')],
    [
      'unused bits that are not zero',
      key.public.replace(/.==/, text => `${'ABCDEFGH'.includes(text[0]!) ? 'h' : 'B'}==`)
    ],
    ['hexadecimal', der.subarray(-65).toString('hex')]
  ])('refuses a key with %s', (_, text) => {
    expect(text).not.toBe(key.public)
    const json = { keytype: 'ecdsa', scheme: 'ecdsa-sha2-nistp256', keyval: { public: text } }
    expect(() => read(json)).toThrow('canonical form')
  })

  it.each([
    ['upper-case digits', (hex: string) => hex.toUpperCase()],
    ['a missing digit', (hex: string) => hex.slice(1)],
    ['y above the prime', () => `f0${'ff'.repeat(30)}7f`]
  ])('refuses an Ed25519 key with %s', (_, change) => {
    const json = toKeyJson(createKeyPair().key) as { keyval: JsonObject & { public: string } } & JsonObject
    expect(() => read({ ...json, keyval: { public: change(json.keyval.public) } })).toThrow('canonical form')
  })

  it('does not verify anything with another type or algorithm', () => {
    const { public: text } = key
    expect(read({ keytype: 'ecdsa-sha2-nistp256', scheme: 'ecdsa-sha2-nistp256', keyval: { public: text } })).toBe(
      undefined
    )
    expect(read({ keytype: 'rsa', scheme: 'rsassa-pss-sha256', keyval: { public: text } })).toBe(undefined)
  })
})

it.each([
  '0100000000000000000000000000000000000000000000000000000000000000',
  'ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f',
  '0000000000000000000000000000000000000000000000000000000000000080',
  '26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05',
  'c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac03fa'
])('refuses a point of small order, for which anyone can forge signatures: %s', hex => {
  expect(() => createPublicKeyFromText('ed25519', hex)).toThrow(TypeError)
})

it('a key whose point is not on the curve verifies nothing', () => {
  const key = createPublicKeyFromText('ed25519', `02${'00'.repeat(31)}`)
  expect(isValidSignature(key, bytes, '00'.repeat(64))).toBe(false)
})

describe('an ECDSA signature', () => {
  const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'prime256v1' })
  const key = toCanonicalPublicKey(publicKey)

  it('is read from a document and verified at each usual length', () => {
    // DER adds a byte to each of the two integers whose first bit is set.
    const missing = new Set([70, 71, 72])
    while (missing.size > 0) {
      const sig = sign('sha256', bytes, privateKey).toString('hex')
      expect(parseSignatures([{ keyid: key.keyId, sig }])).toMatchObject({ verdict: 'accept' })
      expect(isValidSignature(key, bytes, sig)).toBe(true)
      missing.delete(sig.length / 2)
    }
  })

  it('is refused with another hash function, or outside DER', () => {
    const others = [
      sign('sha512', bytes, privateKey),
      sign('sha256', bytes, { key: privateKey, dsaEncoding: 'ieee-p1363' })
    ]
    for (const other of others) expect(isValidSignature(key, bytes, other.toString('hex'))).toBe(false)
  })

  it('is refused without an exception if the point of the key is not on the curve', () => {
    const text = key.public.replace(/\n.{8}(?=.{50}==)/, '\nAAAAAAAA')
    const sig = sign('sha256', bytes, privateKey).toString('hex')
    expect(isValidSignature(createPublicKeyFromText(key.scheme, text), bytes, sig)).toBe(false)
  })
})

it.each([
  ['upper-case digits', 'AB'.repeat(64)],
  ['an odd number of digits', `${'ab'.repeat(64)}0`],
  ['other characters at its end', `${'ab'.repeat(64)}zz`],
  ['a prefix', `0x${'ab'.repeat(64)}`],
  ['too few bytes', 'ab'.repeat(7)],
  ['too many bytes', 'ab'.repeat(73)]
])('a document cannot contain a signature with %s', (_, sig) => {
  expect(parseSignatures([{ keyid: '0'.repeat(64), sig }])).toMatchObject({ verdict: 'reject' })
})

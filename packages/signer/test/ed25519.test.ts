import { createHash, generateKeyPairSync, sign, verify } from 'node:crypto'
import { beforeAll, describe, expect, it } from 'vitest'
import { maybeLoadSodium, sodiumLoadThreshold, verifyEd25519 } from '../src/metadata/ed25519.js'

const message = Buffer.from('what is signed')
const pair = generateKeyPairSync('ed25519')
const key = Buffer.from(pair.publicKey.export({ format: 'jwk' }).x!, 'base64url')
const signature = sign(null, message, pair.privateKey)

/** The order of the curve's base point. A signature is a point and a scalar below this number. */
const order = 2n ** 252n + 27742317777372353535851937790883648493n
const toBytes = (number: bigint) => Buffer.from(number.toString(16).padStart(64, '0'), 'hex').reverse()
const toNumber = (bytes: Buffer) => BigInt(`0x${Buffer.from(bytes).reverse().toString('hex')}`)

/** Returns a signature that satisfies the curve's equation, but whose point is the neutral one. Libraries judge such a signature differently. */
function signWithNeutralPoint(): Buffer {
  const seed = Buffer.from(pair.privateKey.export({ format: 'jwk' }).d!, 'base64url')
  const hash = (...parts: Buffer[]) => createHash('sha512').update(Buffer.concat(parts)).digest()
  const secret = (toNumber(hash(seed).subarray(0, 32)) & (2n ** 254n - 8n)) | (2n ** 254n)
  const point = toBytes(1n)
  return Buffer.concat([point, toBytes((toNumber(hash(point, key, message)) * secret) % order)])
}

describe.each(['before', 'after'])('%s libsodium is loaded, a verification', moment => {
  beforeAll(() => {
    if (moment === 'after') for (let i = 0; i <= sodiumLoadThreshold; i++) verifyEd25519(key, message, signature)
  })

  it('accepts a signature only with its key and its message', () => {
    expect(verifyEd25519(key, message, signature)).toBe(true)
    expect(verifyEd25519(key, Buffer.from('other'), signature)).toBe(false)
    expect(verifyEd25519(toBytes(9n), message, signature)).toBe(false)
  })

  it('accepts an empty message', () => {
    expect(verifyEd25519(key, Buffer.of(), sign(null, Buffer.of(), pair.privateKey))).toBe(true)
  })

  it('refuses a key or a signature of another length, and does not throw', () => {
    const resize = (bytes: Buffer) => [Buffer.of(), bytes.subarray(0, -1), Buffer.concat([bytes, Buffer.of(0)])]
    for (const other of resize(key)) expect(verifyEd25519(other, message, signature)).toBe(false)
    for (const other of resize(signature)) expect(verifyEd25519(key, message, other)).toBe(false)
  })

  it('refuses a second encoding of the scalar', () => {
    const other = Buffer.concat([signature.subarray(0, 32), toBytes(toNumber(signature.subarray(32)) + order)])
    expect(verifyEd25519(key, message, other)).toBe(false)
  })

  it('refuses a key that is not on the curve', () => {
    expect(verifyEd25519(toBytes(2n), message, signature)).toBe(false)
  })

  it("gives Node's verdict on a signature with a point of small order, so that all peers agree", () => {
    const disputed = signWithNeutralPoint()
    expect(verifyEd25519(key, message, disputed)).toBe(verify(null, message, pair.publicKey, disputed))
  })
})

it('libsodium can be loaded', () => {
  expect(maybeLoadSodium()?.crypto_sign_verify_detached(signature, message, key)).toBe(true)
})

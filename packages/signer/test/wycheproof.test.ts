import { readFileSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { createPublicKeyFromText, isValidSignature, type SignatureScheme } from '../src/metadata/public-key.js'
import { maybeLoadSodium, sodiumLoadThreshold, verifyEd25519 } from '../src/metadata/ed25519.js'
import { parseSignatures } from '../src/metadata/document.js'

interface Vectors {
  readonly scheme: SignatureScheme
  readonly numberOfTests: number
  readonly groups: ReadonlyArray<{
    readonly key: string
    readonly tests: ReadonlyArray<readonly [tcId: number, result: string, msg: string, sig: string, comment: string]>
  }>
}

const files = ['wycheproof-ed25519.json', 'wycheproof-ecdsa-p256-sha256.json']

/** Handles a signature as a peer does: it parses the text in a document, then verifies it. */
function isTaken(scheme: SignatureScheme, key: string, msg: string, sig: string): boolean {
  const signatures = parseSignatures([{ keyid: '0'.repeat(64), sig }])
  if (signatures.verdict !== 'accept') return false
  return isValidSignature(createPublicKeyFromText(scheme, key), Buffer.from(msg, 'hex'), sig)
}

// The test vectors of Project Wycheproof, which cover known mistakes in signature implementations.
describe.each(files)('%s', file => {
  const vectors = JSON.parse(readFileSync(new URL(`vectors/${file}`, import.meta.url), 'utf8')) as Vectors
  const tests = vectors.groups.flatMap(({ key, tests: some }) =>
    some.map(([tcId, result, msg, sig, comment]) => ({ key, tcId, result, msg, sig, comment }))
  )

  it('is complete, and has valid and invalid signatures', () => {
    expect(tests).toHaveLength(vectors.numberOfTests)
    expect(new Set(tests.map(each => each.result))).toEqual(new Set(['valid', 'invalid']))
  })

  it.each(['without', 'with'])('gives the expected results %s libsodium', mode => {
    if (mode === 'with') {
      expect(maybeLoadSodium()).toBeDefined()
      for (let i = 0; i <= sodiumLoadThreshold; i++)
        verifyEd25519(Buffer.alloc(32, 9), Buffer.of(i), Buffer.alloc(64, 255))
    }
    const wrong = tests.filter(
      ({ key, msg, sig, result }) => isTaken(vectors.scheme, key, msg, sig) !== (result === 'valid')
    )
    expect(wrong.map(({ tcId, result, comment }) => `${tcId} is ${result}: ${comment}`)).toEqual([])
  })

  it('accepts only one encoding of a valid signature', () => {
    const { key, msg, sig } = tests.find(({ result, sig: text }) => result === 'valid' && /[a-f]/.test(text))!
    expect(isTaken(vectors.scheme, key, msg, sig)).toBe(true)
    for (const other of [sig.toUpperCase(), `${sig}0`, `${sig}zz`, ` ${sig}`, `0x${sig}`])
      expect(isTaken(vectors.scheme, key, msg, other)).toBe(false)
  })
})

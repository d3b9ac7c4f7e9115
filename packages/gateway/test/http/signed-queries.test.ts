import { expect, test } from 'vitest'
import { QuerySigner } from '../../src/http/signed-queries.js'

const query = { method: 'list', args: [new Date(5), Uint8Array.of(1), 'é', undefined] }

test('a signed query is valid for ten minutes', () => {
  let nowMs = 7
  const signer = new QuerySigner(() => nowMs)
  const signed = signer.sign(query, 1)
  nowMs += 10 * 60_000 - 1
  expect(signer.verify(signed, 1)).toEqual(query)
  nowMs++
  expect(signer.verify(signed, 1)).toBeUndefined()
})

test('refuses a query of another contract or listener, a changed query, and any other text', () => {
  const signer = new QuerySigner(() => 0)
  const signed = signer.sign(query, 1)
  expect(signer.verify(signed, 2)).toBeUndefined()
  expect(new QuerySigner(() => 0).verify(signed, 1)).toBeUndefined()
  for (const text of [signed.replace('"list"', '"dump"'), signed.slice(1), '', 'é'.repeat(50)])
    expect(signer.verify(text, 1)).toBeUndefined()
})

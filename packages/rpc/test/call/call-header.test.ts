import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { decodeCallHeader, encodeCallHeader, type CallHeader } from '../../src/call/call-header.js'

const hexDigits = Array.from({ length: 16 }, (_, digit) => digit.toString(16))
const hex = (digits: number): fc.Arbitrary<string> =>
  fc.string({ unit: fc.constantFrom(...hexDigits), minLength: digits, maxLength: digits })
const name = fc
  .string({ unit: 'grapheme', maxLength: 40 })
  .filter(text => Buffer.byteLength(text) <= 255 && text.isWellFormed())

const header: fc.Arbitrary<CallHeader> = fc
  .record(
    {
      version: fc.integer({ min: 1, max: 0xffffffff }),
      chainId: hex(16).filter(id => id !== '0'.repeat(16)),
      className: name,
      method: name,
      remainingMs: fc.integer({ min: 0, max: 0xffffffff }),
      session: hex(32),
      seq: fc.integer({ min: 1, max: 2 ** 48 - 1 }),
      traceparent: hex(31).map(id => `00-1${id}-b7ad6b7169203331-01`),
      isRepeat: fc.constant(true as const),
      chain: fc.record({
        hops: fc.integer({ min: 1, max: 255 }),
        trail: name.filter(text => Buffer.byteLength(text) <= 200)
      }),
      host: fc.record({ revision: fc.integer({ min: 0, max: 0xffffffff }), caller: name }),
      outgoing: fc.record({ peer: name, kind: fc.constantFrom('query', 'command', 'flow') })
    },
    { requiredKeys: ['version', 'className', 'method', 'remainingMs', 'seq'] }
  )
  .map(({ host, outgoing, chain, session, seq, isRepeat, ...rest }) => ({
    ...rest,
    ...chain,
    ...host,
    ...outgoing,
    ...(session === undefined
      ? { seq: 0, doneBelow: 0 }
      : { session, seq, doneBelow: Math.ceil(seq / 2), ...(isRepeat && { isRepeat }) })
  }))

describe('the header of a call', () => {
  it('is unchanged after encoding and decoding', async () => {
    await fc.assert(
      fc.property(header, each => {
        expect(decodeCallHeader(encodeCallHeader(each), true)).toEqual({ verdict: 'accept', value: each })
      })
    )
  })

  it('is rejected without an exception if bytes are missing or left over', async () => {
    await fc.assert(
      fc.property(header, fc.nat(), (each, place) => {
        const bytes = encodeCallHeader(each)
        expect(decodeCallHeader(bytes.subarray(0, place % bytes.length), true).verdict).toBe('reject')
        expect(decodeCallHeader(Buffer.concat([bytes, Buffer.of(0)]), true).verdict).toBe('reject')
      })
    )
  })

  it('is rejected if it marks a repeat but names no session', () => {
    const bytes = encodeCallHeader({ version: 1, className: 'a', method: 'b', remainingMs: 1, seq: 0, doneBelow: 0 })
    bytes[0] = 8
    expect(decodeCallHeader(bytes, true)).toMatchObject({ verdict: 'reject' })
  })

  it.each([
    ['who calls', { revision: 1, caller: 'somebody else' }],
    ['who is called', { peer: 'somebody else', kind: 'query' }]
  ] as const)('is rejected when it says %s and does not come from a process of this peer', (_, fields) => {
    const call = { version: 1, className: 'a', method: 'b', remainingMs: 1, seq: 0, doneBelow: 0 }
    const bytes = encodeCallHeader({ ...call, ...fields })
    expect(decodeCallHeader(bytes, true).verdict).toBe('accept')
    expect(decodeCallHeader(bytes, false).verdict).toBe('reject')
  })

  it.each(['className', 'method', 'trail'])('is rejected each time if its %s is not UTF-8', field => {
    const call = { version: 1, className: 'a', method: 'b', remainingMs: 1, seq: 0, doneBelow: 0, hops: 1 }
    const bytes = Buffer.from(encodeCallHeader({ ...call, [field]: 'x'.repeat(100) }))
    bytes.fill(0xff, bytes.indexOf('x'), bytes.lastIndexOf('x'))
    expect([1, 2].map(() => decodeCallHeader(bytes, false).verdict)).toEqual(['reject', 'reject'])
  })

  it('never throws, whatever the bytes are', async () => {
    await fc.assert(fc.property(fc.uint8Array({ maxLength: 200 }), bytes => void decodeCallHeader(bytes, true)))
  })
})

import { CallError } from '@instar/formats'
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { decodeCallError, encodeCallError } from '../../src/call/call-error-codec.js'

describe('a call error on the wire', () => {
  it('is unchanged after encoding and decoding', () => {
    const error = new CallError('NotYet', {
      message: 'not yet',
      isStored: true,
      retryAfterMs: 5,
      served: [1, 2],
      newest: 3,
      by: 4,
      reason: 'why'
    })
    const back = decodeCallError(encodeCallError(error))
    expect(back).toBeInstanceOf(CallError)
    expect(back).toMatchObject({ code: 'NotYet', detail: error.detail })
  })

  it('becomes a failure with an unknown outcome if it is malformed', async () => {
    await fc.assert(
      fc.property(
        fc.oneof(
          fc.uint8Array(),
          fc.json().map(text => Buffer.from(text))
        ),
        bytes => {
          expect(decodeCallError(bytes)).toMatchObject({ code: 'Failed', detail: { executed: 'unknown' } })
        }
      )
    )
  })

  it('becomes a failure if its code is unknown', () => {
    const bytes = Buffer.from(JSON.stringify({ code: 'TooHot', message: 'it is too hot', executed: 'no' }))
    expect(decodeCallError(bytes)).toMatchObject({ code: 'Failed', message: 'it is too hot (TooHot)' })
  })

  it('is shortened to a size that every receiver accepts', () => {
    const error = new CallError('Failed', { message: 'x'.repeat(1e6), reason: 'é'.repeat(1e6) })
    expect(decodeCallError(encodeCallError(error)).message).toHaveLength(1000)
  })
})

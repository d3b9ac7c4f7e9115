import { expect, it } from 'vitest'
import { createDefensiveCopy } from '../../src/call/shadows.js'

it.each([Buffer.from([1, 2]), Uint8Array.of(1, 2)])(
  'a shadow cannot change the bytes of the original %o (P2)',
  bytes => {
    const [copy] = createDefensiveCopy([{ bytes }] as const)
    expect(copy.bytes).toStrictEqual(bytes)
    copy.bytes.fill(0)
    expect([...bytes]).toEqual([1, 2])
  }
)

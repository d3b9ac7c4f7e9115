import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { appendHopToCallTrail } from '../../src/call/call-trail.js'

describe('the trail of a call', () => {
  it('lists the methods on its path, and only the last ones of a long path', () => {
    let trail = appendHopToCallTrail('', 'Ring.next')
    expect(trail).toBe('Ring.next')
    trail = appendHopToCallTrail(`${trail} at …kWq3xYzA`, 'Other.sum')
    expect(trail).toBe('Ring.next at …kWq3xYzA → Other.sum')
    for (let i = 0; i < 40; i++) trail = appendHopToCallTrail(`${trail} at …kWq3xYzA`, `Ring.next${i}`)
    expect(trail).toBe(
      '… → Ring.next36 at …kWq3xYzA → Ring.next37 at …kWq3xYzA → Ring.next38 at …kWq3xYzA → Ring.next39'
    )
  })

  it("drops the caller's trail if it leaves no room for the next method", () => {
    expect(appendHopToCallTrail('€'.repeat(66), 'Ring.next')).toBe('… → Ring.next')
  })

  it('never has more than 180 bytes', async () => {
    await fc.assert(
      fc.property(fc.array(fc.string({ unit: 'binary', maxLength: 300 }), { maxLength: 20 }), steps => {
        let trail = ''
        for (const step of steps) {
          trail = appendHopToCallTrail(trail, step)
          expect(new TextEncoder().encode(trail).length).toBeLessThanOrEqual(180)
        }
      })
    )
  })
})

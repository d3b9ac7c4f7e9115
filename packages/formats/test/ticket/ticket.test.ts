import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { InstarError } from '../../src/errors.js'
import { encodeTicket, parseTicket } from '../../src/ticket/ticket.js'

const network = 'ab'.repeat(32)
const addresses = ['/ip4/127.0.0.1/tcp/4001/p2p/12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN']

describe('a ticket', () => {
  it('is the same after encoding and parsing', () => {
    expect(parseTicket(` ${encodeTicket({ network, addresses })}\n`)).toEqual({ network, addresses })
  })

  it('is refused with BadTicket for any other text', async () => {
    await fc.assert(
      fc.property(
        fc.oneof(
          fc.string(),
          fc.string().map(text => `instar1${text}`)
        ),
        text => {
          expect(() => parseTicket(text)).toThrow(expect.objectContaining({ code: 'BadTicket' }) as InstarError)
        }
      )
    )
  })

  it('is refused if a character is wrong or the end is missing', () => {
    const ticket = encodeTicket({ network, addresses })
    for (let at = 7; at < ticket.length; at += 11) {
      const other = ticket[at] === 'A' ? 'B' : 'A'
      expect(() => parseTicket(ticket.slice(0, at) + other + ticket.slice(at + 1))).toThrow(InstarError)
    }
    expect(() => parseTicket(ticket.slice(0, -3))).toThrow(/copy the whole line again/)
  })

  it('is not created for an invalid network id', () => {
    expect(() => encodeTicket({ network: 'abc', addresses })).toThrow(
      expect.objectContaining({ code: 'BadInput' }) as InstarError
    )
  })
})

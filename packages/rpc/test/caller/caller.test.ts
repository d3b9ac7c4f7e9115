import { expect, it } from 'vitest'
import { RpcCaller } from '../../src/caller/caller.js'

it('sends a traceparent only to a peer that can read it', async () => {
  const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'
  const caller = new RpcCaller({
    reach: async instar => ({
      hello: { instar },
      channel: { request: async header => Buffer.from(header.traceparent ?? '') }
    }),
    chainIdAt: () => undefined,
    openSession: () => expect.unreachable()
  })
  const call = { className: 'A', version: 1, method: 'm', args: new Uint8Array(), remainingMs: 1000, traceparent }
  const sent = await Promise.all(['0.4.0', '', '0.5.0'].map(release => caller.send(release, call)))
  expect(sent.map(String)).toEqual(['', '', traceparent])
})

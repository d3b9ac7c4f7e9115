import { InstarError } from '@instar/formats'
import { expect, it } from 'vitest'
import { PeerController, type PeerControllerInit } from '../../../src/operator/control/peer-control.js'

/** Creates the controller of a peer whose service is down, as between the stop and the start of a program. */
function createController(object: { readonly program?: object }): PeerController {
  const refuse = (): never => {
    throw new InstarError('Stopped', 'No host is running.')
  }
  return new PeerController({
    driver: { serving: false, lastServed: () => ({ plan: { object } }) },
    host: {
      serving: false,
      waitForNextHost: () => Promise.resolve(),
      timers: refuse,
      outbox: refuse,
      deadLetters: refuse
    }
  } as unknown as PeerControllerInit)
}

const lists = ['timers', 'queuedCalls', 'deadLetters'] as const

it.each(lists)('lists no %s of a program that is being replaced', async list => {
  expect(await createController({ program: {} })[list](10)).toEqual([])
})

it.each(lists)('does not claim that a class without a host has no %s', async list => {
  await expect(createController({})[list](10)).rejects.toMatchObject({ code: 'Stopped' })
})

import { expect, it } from 'vitest'
import { assignNetworks } from '../src/compose-networks.js'

const assign = (services: Record<string, Record<string, unknown>>, declared: object = {}) =>
  Object.fromEntries(assignNetworks(new Map(Object.entries(services)), new Map(Object.entries(declared))))

it('leaves out a network that restricts no service, and keeps its aliases', () => {
  const services = {
    a: { networks: ['all'] },
    b: { networks: { all: { aliases: ['db'] } } },
    c: { network_mode: 'host' }
  }
  expect(assign(services, { all: undefined })).toEqual({ a: { aliases: [] }, b: { aliases: ['db'] } })
})

it('puts a service without networks into the default network, which can be internal', () => {
  expect(assign({ a: {} }, { default: 'true' })['a']).toEqual({
    aliases: [],
    networks: { default: [] },
    internal: true
  })
})

it.each([
  [{ networks: ['typo'] }, 'services.a uses the unknown network typo'],
  [{ networks: ['back'] }, 'networks.back.internal is not valid'],
  [{ networks: ['default'], network_mode: 'host' }, 'services.a has both']
])('refuses %j', (a, message) => {
  expect(() => assign({ a }, { back: 'maybe' })).toThrow(message)
})

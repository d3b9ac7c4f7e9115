import type { HostPlan } from '@instar/formats'
import { expect, test } from 'vitest'
import { awaitEarlyServiceStart, mightUseMemberList } from '../../src/peer/early-start.js'
import { PeerEvents } from '../../src/engine/peer-events.js'

const planWith = (parts: object) =>
  ({ object: { entry: '' }, past: [], future: [], steps: [], ...parts }) as unknown as HostPlan

test.each([
  [true, { object: { entry: 'e.members(t)' } }],
  [true, { object: { entry: 'let{id:e,members:t}=this.ctx' } }],
  [true, { past: [{ entry: 'e?.members.bind(e)' }] }],
  [true, { future: [{ entry: 'e["members"](t)' }] }],
  [true, { object: { entry: '', program: { config: [], run: ['app', '{members}'] } } }],
  [false, { object: { entry: '', program: { config: [], run: ['app', '{port}'] } } }],
  [false, { object: { entry: '{members:()=>ot,i(ot,"members"),e.membership' } }]
])('it is %s that a service with %j may read the members', async (expected, parts) => {
  expect(await mightUseMemberList(planWith(parts), async ({ entry }) => entry)).toBe(expected)
})

test('a service that never starts holds the load back only for its head start', async () => {
  const engine = { state: { host: { switching: {} } } } as never
  const parts = { engine, events: new PeerEvents(), signal: new AbortController().signal }
  await awaitEarlyServiceStart(parts, 1)
  expect(parts.events.listenerCount('stateChanged')).toBe(0)
})

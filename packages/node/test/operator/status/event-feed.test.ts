import { expect, test } from 'vitest'
import { sampleStatus } from '../control/fake-peer-control.js'
import type { ControlEvent } from '../../../src/operator/schema/events.js'
import type { PeerStatus } from '../../../src/operator/schema/status.js'
import { ControlEventFeed } from '../../../src/operator/status/event-feed.js'

/** Creates an event feed with one listener. The test can change the status of the peer. */
function watchedFeed() {
  const events: ControlEvent[] = []
  const peer = { status: sampleStatus, looks: 0, versions: new Map<number, object>(), reason: '' }
  const feed = new ControlEventFeed({
    state: () => ({ log: [], versions: peer.versions, roster: new Map() }) as never,
    status: () => {
      peer.looks++
      return peer.status
    },
    explain: () => peer.reason,
    wallMs: () => 0,
    monoMs: () => 0
  })
  let heard = Promise.withResolvers<undefined>()
  feed.subscribe(event => {
    events.push(event)
    if (event.type === 'status') heard.resolve(undefined)
  })
  return {
    feed,
    peer,
    /** Changes the status, and waits until the listener has received it. Returns the types of all events since the last call. */
    shows: async (change: Partial<PeerStatus>): Promise<string[]> => {
      heard = Promise.withResolvers()
      peer.status = { ...peer.status, ...change }
      feed.changed()
      await heard.promise
      return events.splice(0).map(({ type }) => type)
    }
  }
}

test('a thousand changes at once cause only one status event', async () => {
  const { feed, peer, shows } = watchedFeed()
  for (let i = 0; i < 1000; i++) feed.changed()
  expect(await shows({ newest: 3 })).toEqual(['peer', 'status'])
  expect(peer.looks).toBe(1)
})

test('another peer causes an event when its version or phase changes, and not when it announces the same again', async () => {
  const { shows } = watchedFeed()
  const [other] = sampleStatus.peers
  await shows({ newest: 3 })
  expect(await shows({ newest: 4, peers: [{ ...other!, lastHeardMs: 0 }] })).toEqual(['status'])
  expect(await shows({ peers: [{ ...other!, running: 2, versions: [] }] })).toEqual(['peer', 'status'])
  expect(await shows({ peers: [{ ...other!, running: 2, versions: [], reachable: false }] })).toEqual([
    'peer',
    'status'
  ])
})

test('each new phase is reported at once, and changes of the reason only at a limited rate', async () => {
  const { peer, feed, shows } = watchedFeed()
  const wait = (phase: string, reason: string): void => {
    peer.versions.set(2, { version: 2, phase })
    peer.reason = reason
    feed.changed()
  }
  for (let missing = 100; missing > 0; missing--) wait('waiting', `${missing} peers do not serve it yet`)
  expect(await shows({ newest: 3 })).toEqual(['phase', 'phase', 'peer', 'status'])
  for (let missing = 100; missing > 0; missing--) wait('waiting', `${missing} peers do not serve it yet`)
  wait('preparing', '')
  expect(await shows({ newest: 4 })).toEqual(['phase', 'status'])
})

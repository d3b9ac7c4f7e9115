import { once } from 'node:events'
import type { PeerState } from '@instar/core'
import { expect, onTestFinished, test } from 'vitest'
import { PeerEvents } from '../../src/engine/peer-events.js'
import { PeerEventTarget } from '../../src/peer/peer-event-target.js'

class StartedTarget extends PeerEventTarget {
  start(): this {
    this.startEvents()
    return this
  }
}

function createTarget() {
  const events = new PeerEvents()
  const world = { reads: 0, reachable: { a: true } as Record<string, boolean> }
  const engine = {
    get state(): PeerState {
      throw new Error('no listener needs the versions')
    },
    settled: () => Promise.resolve()
  }
  const found = () => {
    world.reads++
    return Object.entries(world.reachable).map(([id, isReachable]) => ({
      className: 'Set',
      name: id,
      member: { id, isReachable, labels: {}, groups: [] }
    }))
  }
  const change = (reachable: typeof world.reachable): Promise<void> => {
    world.reachable = reachable
    events.emit('stateChanged')
    events.emit('membersChanged')
    return engine.settled()
  }
  return { target: new StartedTarget({ engine, events, members: { listMembers: found } }).start(), world, change }
}

test('reports each member that joins, changes or leaves', async () => {
  const { target, change } = createTarget()
  const seen: string[] = []
  for (const type of ['member:join', 'member:update', 'member:leave'] as const)
    target.addEventListener(type, ({ detail }) => void seen.push(`${type} ${detail.id} ${detail.isReachable}`))
  await change({ a: true, b: true })
  await change({ a: false })
  expect(seen).toEqual(['member:join b true', 'member:update a false', 'member:leave b true'])
})

test('reads neither members nor versions without a listener, also after the last one has left', async () => {
  const { target, world, change } = createTarget()
  await change({ b: true })
  expect(world.reads).toBe(0)
  const listener = (): void => undefined
  const controller = new AbortController()
  target.addEventListener('member:join', listener, { once: true })
  target.addEventListener('member:update', listener, { signal: controller.signal })
  target.addEventListener('member:leave', listener)
  await change({ c: true })
  controller.abort()
  target.removeEventListener('member:leave', listener)
  world.reads = 0
  await change({ d: true })
  expect(world.reads).toBe(0)
})

test.each<[string, () => unknown]>([
  ['throws', () => new URL('')],
  ['rejects', async () => new URL('')]
])('a listener that %s causes a warning, and the next listener still runs', async (_, listener) => {
  const { target, change } = createTarget()
  target.addEventListener('member:join', listener)
  // Node's own listener would print the expected warning.
  const printers = process.listeners('warning')
  process.removeAllListeners('warning')
  onTestFinished(() => printers.forEach(each => process.on('warning', each)))
  const both = Promise.all([once(process, 'warning'), once(target, 'member:join')])
  await change({ b: true })
  expect(await both).toMatchObject([
    [{ message: 'A listener for member:join has failed: Invalid URL' }],
    [{ detail: { id: 'b' } }]
  ])
})

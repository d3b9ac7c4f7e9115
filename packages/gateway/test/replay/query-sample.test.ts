import type { HostCallHeader } from '@instar/driver'
import { encodeValue } from '@instar/simulator-runtime/codec'
import type { FacadeDescription } from '@instar/simulator-runtime/peer'
import { expect, it } from 'vitest'
import { RecentQuerySampler } from '../../src/replay/query-sample.js'

const facade: FacadeDescription = {
  revision: 1,
  role: 'object',
  className: 'Notes',
  implementation: 'Notes',
  methods: [
    { name: 'get', kind: 'query' },
    { name: 'list', kind: 'query' },
    { name: 'put', kind: 'command' },
    { name: 'sync', kind: 'flow' }
  ]
}

function start() {
  const world = { nowMs: 0, notices: 0 }
  const sample = new RecentQuerySampler(
    () => world.nowMs,
    () => world.notices++
  )
  const header = { version: 1, revision: 1, className: 'Notes', seq: 0, doneBelow: 0, remainingMs: 1, caller: 'me' }
  const add = (method: string, argument: unknown = 0, more: Partial<HostCallHeader> = {}): void =>
    sample.add({ ...header, method, ...more }, encodeValue([argument]), [facade])
  return { world, add, routes: () => sample.reads().map(each => each.route) }
}

it('keeps no command, flow, built-in method, probe or large argument', () => {
  const { world, add, routes } = start()
  for (const method of ['put', 'sync', '$contract']) add(method)
  add('get', 0, { isProbe: true })
  add('get', 'x'.repeat(20_000))
  expect([routes(), world.notices]).toEqual([[], 0])
})

it('keeps four different calls of a method, and lists each method before it repeats one', () => {
  const { world, add, routes } = start()
  for (; world.nowMs < 10_000; world.nowMs += 500) {
    add('get', world.nowMs)
    add('list')
  }
  expect([routes(), world.notices]).toEqual([['get', 'list', 'get', 'get', 'get'], 1])
})

it('forgets a query after seven days', () => {
  const { world, add, routes } = start()
  add('get')
  world.nowMs = 7 * 86_400_000
  expect(routes()).toEqual([])
})

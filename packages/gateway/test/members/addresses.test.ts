import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { connect, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { expect, onTestFinished, test } from 'vitest'
import { needs } from '../../../../test/fixtures/needs.js'
import { MemberLoopbackListeners } from '../../src/members/addresses.js'
import { parseListenAddress } from '../../src/http/listen-address.js'

/** Returns a function that starts a peer of one network on this machine. Each address answers with its peer and its target. */
function createMachine(network: string = randomUUID(), hasManyHosts = true) {
  const folder = mkdtempSync(join(tmpdir(), 'instar-addresses-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  return (self: string, openFilesMax = Infinity) => {
    const addresses = new MemberLoopbackListeners({
      path: join(folder, self),
      network,
      self,
      hasManyHosts,
      openFilesMax,
      log: { warn: () => undefined },
      onConnection: ({ peer, endpoint }, socket) => socket.resume().end(`${self} to ${peer} ${endpoint}`)
    })
    onTestFinished(() => addresses.stop())
    return addresses
  }
}

const ann = { peer: 'ann', endpoint: 'port' }
const many = Array.from({ length: 600 }, (_, i) => ({ peer: `member-${i >> 1}`, endpoint: i % 2 ? 'port' : 'raft' }))
const ask = (address = '') => text(connect(parseListenAddress(address)))

test('300 members get the same addresses at two peers, in whatever order they join', needs('Linux'), async () => {
  const start = createMachine()
  const lists = []
  // One peer runs at a time, as if each had its own machine.
  for (const [self, wanted] of Object.entries({ one: many, two: many.toReversed() })) {
    const addresses = start(self)
    await addresses.reconcile(wanted)
    lists.push(many.map(each => addresses.findAddress(each)))
    await addresses.stop()
  }
  expect([new Set(lists[0]).size, lists[1]]).toEqual([600, lists[0]])
})

test('the addresses leave a quarter of the open files to the peer', needs('Linux'), async () => {
  const addresses = createMachine()('one', 80)
  await expect(addresses.reconcile(many, 2)).rejects.toThrow('only 80 open files: raise that limit to at least 1600')
  expect(addresses.listAddresses()).toHaveLength(30)
})

test('later releases of Instar must derive this address', needs('Linux'), async () => {
  const addresses = createMachine('a network')('one')
  await addresses.reconcile([ann])
  expect(addresses.findAddress(ann)).toMatchInlineSnapshot(`"127.43.123.192:63214"`)
})

test.for([true, false])(
  'peers on one machine each keep their own addresses (many hosts: %s)',
  needs('Linux'),
  async hasManyHosts => {
    const start = createMachine(randomUUID(), hasManyHosts)
    const [one, two] = [start('one'), start('two')]
    for (const each of [one, two]) await each.reconcile([ann])
    const before = [one.findAddress(ann), two.findAddress(ann)]
    await Promise.all([one.stop(), two.stop()])
    for (const self of ['two', 'one']) await start(self).reconcile([ann])
    expect(await Promise.all(before.map(ask))).toEqual(['one to ann port', 'two to ann port'])
    expect(before.map(each => each?.startsWith('127.0.0.1:'))).toEqual([!hasManyHosts, !hasManyHosts])
  }
)

test(
  'an address that another server has taken is reported if it was given out, and else avoided',
  needs('Linux'),
  async () => {
    const start = createMachine()
    const one = start('one')
    await one.reconcile([ann])
    const address = one.findAddress(ann)!
    await one.reconcile([])
    await expect(ask(address)).rejects.toThrow('ECONNREFUSED')
    const other = createServer().listen(parseListenAddress(address))
    onTestFinished(() => void other.close())
    await once(other, 'listening')
    await expect(one.reconcile([ann, many[0]!])).rejects.toThrow(/address of the endpoint port of …ann: .*EADDRINUSE/)
    expect(one.listAddresses()).toHaveLength(1)
    await one.stop()
    const two = start('two')
    await two.reconcile([ann])
    expect(await ask(two.findAddress(ann))).toBe('two to ann port')
  }
)

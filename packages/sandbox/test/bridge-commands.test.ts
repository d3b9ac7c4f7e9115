import { expect, it } from 'vitest'
import { toBridgeCommands, toBridgeMemberCommands } from '../src/bridge-commands.js'

const proxy = { address: 'proxy', bridges: [0], pid: 1, hasPasta: true }
const web = { address: 'web', bridges: [0, 1], pid: 2, hasPasta: true }
const db = { address: 'db', bridges: [1], pid: 3, hasPasta: false }
const all = [proxy, web, db]

it('one network needs neither routes nor rules', () => {
  expect([...toBridgeCommands('peer', [proxy]), ...toBridgeMemberCommands(proxy, [proxy])].join()).not.toMatch(
    /route|rule/
  )
})

it('the peer reaches each container on its first bridge, and forwards nothing between bridges', () => {
  expect(toBridgeCommands('peer', all).filter(line => !line.startsWith('link'))).toEqual([
    'address add peer/27 dev bridge0',
    'rule add iif bridge0 prohibit',
    'address add peer/32 dev bridge1',
    'rule add iif bridge1 prohibit',
    'route add db dev bridge1'
  ])
})

it('a container has a route to each neighbour that is only on a later bridge', () => {
  expect(toBridgeMemberCommands(db, all)).toEqual(['address add db/27 dev eth0', 'link set eth0 up'])
  expect(toBridgeMemberCommands(web, all)).toEqual([
    'address add web/27 dev eth1',
    'link set eth1 up',
    'address add web/32 dev eth2',
    'link set eth2 up',
    'route add db dev eth2'
  ])
})

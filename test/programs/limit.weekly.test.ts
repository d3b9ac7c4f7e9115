import { join } from 'node:path'
import { shortenPeerId } from '@instar/formats'
import { runInstar, type LocalPeer } from '@instar/cli/testing'
import { expect, it } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork } from '../fixtures/network.js'

const untilWaits = (peer: LocalPeer, words: string) =>
  peer.until(`waits for "${words}"`, ({ versions }) => versions.some(({ reason }) => reason?.includes(words)))

it('a group waits for a member that has not caught up, and goes on without it after one command', async () => {
  const network = await createNetwork({ classes: [fixtureModule('shelf/member')] })
  const instarAt = async (peer: LocalPeer, ...words: string[]) => {
    const { code, out, err } = await runInstar([...words, '--data', peer.dataDirectory])
    expect(code, out + err).toBe(0)
    return out
  }
  const catchUp = (peer: LocalPeer, name: string) =>
    fetch(`${peer.httpUrl}/texts/${name}`, { method: 'PUT', body: '"yes"' })
  const signing = (out: string) => ['--keys', network.keysDirectory, '--out', join(network.directory, out), '--yes']
  const peers = await network.startPeers(['a', 'b', 'c'], {
    words: ['--allow-programs', '--http', '0'],
    timing: { lostAfterMs: 1000 }
  })
  for (const peer of peers) {
    await peer.until(
      'serves, and knows its cluster',
      ({ served, limits }) => served !== undefined && limits?.[0]?.membersCount === 3
    )
    await catchUp(peer, 'first')
  }
  await instarAt(
    peers[0]!,
    'member',
    'group',
    'g',
    ...peers.flatMap(({ id }) => ['--add', id]),
    ...signing('group.json')
  )
  const forgetful = ['release', fixtureModule('shelf/program'), '--dry-run', '--data', peers[0]!.dataDirectory]
  expect((await runInstar([...forgetful, ...signing('release')])).err).toContain('add `replicated: true`')
  const terms = ['--schedule', 'eager', '--stable', '200ms', '--before-last', 'approval', '--no-wait']
  await instarAt(peers[0]!, 'release', fixtureModule('shelf/member-v2'), ...terms, ...signing('release'))

  const firstToCommit = async (among: readonly LocalPeer[]) => {
    const floors = () => Promise.all(among.map(async peer => (await peer.control.status()).floor))
    await expect.poll(floors, { timeout: 60_000 }).toContain(2)
    return among[(await floors()).indexOf(2)]!
  }
  const holder = await firstToCommit(peers)
  const others = peers.filter(peer => peer !== holder)
  for (const peer of others) await untilWaits(peer, `catching up: ${shortenPeerId(holder.id)}`)
  const at = others[0]!
  expect(await instarAt(at, 'why')).toContain('at most 1 of the 3 members of group g may be down')

  await holder.kill()
  await at.until('reports the stop', ({ problems }) => problems.join().includes('Upgrades of group g are stopped'))
  const status = await runInstar(['status', '--data', at.dataDirectory])
  expect(status.out).toContain('1 of 3 in group g may be down; down now: peer-')
  const [, command = ''] = /`instar (member group .*?) --keys/.exec(status.out) ?? []
  for (const peer of others) await catchUp(peer, 'second')
  await instarAt(at, ...command.split(' '), ...signing('group.json'))
  const second = await firstToCommit(others)
  const last = others.find(peer => peer !== second)!
  await untilWaits(last, 'the last member of group g')
  await instarAt(last, 'peer', 'approve', '2')
  await firstToCommit([last])
})

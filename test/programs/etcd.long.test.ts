import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import type { LocalPeer } from '@instar/local-network'
import { describe, expect, it } from 'vitest'
import { ask, BusyClient, missingAt } from '../fixtures/etcd/client.js'
import { etcdctl, instarAt, startCluster } from '../fixtures/etcd/cluster.js'
import { exampleModule } from '../fixtures/modules.js'
import { needs } from '../fixtures/needs.js'

const patch = { modules: [exampleModule('etcd/v2')], health: 'probe:health' } as const
const patiently = { timeout: 120_000 }

async function untilRuns(peer: LocalPeer, server: string, cluster: string): Promise<void> {
  const etcdserver: unknown = expect.stringMatching(`^${server}`)
  await expect.poll(() => ask(peer, '/version'), patiently).toEqual({ etcdserver, etcdcluster: `${cluster}.0` })
}

async function approve(peer: LocalPeer, version: number): Promise<void> {
  await peer.until(`waits for version ${version}`, ({ versions }) =>
    versions.some(each => each.version === version && each.phase === 'waiting')
  )
  await peer.control.approve(version)
  await peer.until(`runs version ${version}`, ({ running }) => running.version === version)
}

const directoriesOf = (peer: LocalPeer) => readdir(join(peer.dataDirectory, 'state/occupant'))

describe('three members of etcd, with a client that reads and writes', needs('the files of .ci/fetch-etcd'), () => {
  it('upgrade one at a time and in their own directories, and lose no write', async () => {
    const { network, peers, raftPorts } = await startCluster()
    const directories = await Promise.all(peers.map(directoriesOf))
    const client = new BusyClient(peers, raftPorts)
    await expect(network.upgrade(peers[0], { ...patch, back: 'copy' })).rejects.toThrow('never return to older files')
    await network.upgrade(peers[0], { ...patch, schedule: 'rolling:1', stable: '2s', back: 'none' })
    for (const peer of peers) await untilRuns(peer, '3.5', '3.5')
    await client.verify()
    expect(await Promise.all(peers.map(directoriesOf))).toEqual(directories)
  })

  it('can roll back while one member is old, and afterwards only by a snapshot', async () => {
    const { network, peers, raftPorts } = await startCluster()
    const [first, , last] = peers
    const directories = await directoriesOf(first)
    const client = new BusyClient(peers, raftPorts)
    await client.untilMoreWrites()
    const snapshot = join(network.directory, 'before.db')
    const saved = [...client.acknowledged]
    const { members } = await ask<{ members: [{ clientURLs: [string] }] }>(first, '/v3/cluster/member/list', {})
    await etcdctl('--endpoints', members[0].clientURLs[0], 'snapshot', 'save', snapshot)

    await network.upgrade(first, { ...patch, schedule: 'manual', stable: '1h' })
    await approve(first, 2)
    await untilRuns(first, '3.5', '3.4')
    await client.untilMoreWrites()
    expect(await directoriesOf(first)).toEqual(directories)
    await instarAt(first, 'halt', '--local', '2')
    await untilRuns(first, '3.4', '3.4')
    await client.untilMoreWrites()

    await instarAt(first, 'resume', '--local', '2')
    // The first peer needs no new approval, because its earlier one is still valid.
    await untilRuns(first, '3.5', '3.4')
    for (const peer of peers.slice(1)) await approve(peer, 2)
    for (const peer of peers) await untilRuns(peer, '3.5', '3.5')
    // The rollback fails, although no peer has committed the version yet. etcd 3.4 refuses the files once all cluster members have
    // upgraded, as etcd's manual documents.
    await instarAt(last, 'halt', '--local', '2')
    await last.until('reports the refusal', ({ problems }) => problems.join().includes('cannot be downgraded'))
    await untilRuns(last, '3.5', '3.5')
    await network.upgrade(first, { ...patch, supersedes: 2, schedule: 'manual' })
    await approve(last, 3)
    await client.verify()

    await network.stop({ keep: true })
    const tooLate = client.acknowledged.slice(-10)
    for (const peer of (await startCluster(snapshot)).peers) {
      await untilRuns(peer, '3.4', '3.4')
      expect(await missingAt(peer, [...saved, ...tooLate])).toEqual(tooLate)
    }
  })
})

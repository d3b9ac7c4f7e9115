import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { shortenPeerId } from '@instar/formats'
import type { LocalPeer } from '@instar/cli/testing'
import { describe, expect, it } from 'vitest'
import { callEtcd, EtcdLoadClient, findMissingKeys } from '../fixtures/clusters/etcd-client.js'
import {
  needsClusters,
  releaseExample,
  runInstarAtPeer,
  signingOptions,
  startCluster,
  untilAllMembersUp,
  watchMembers,
  type ClusterMember
} from '../fixtures/clusters/cluster.js'
import { exampleModule } from '../fixtures/modules.js'
import { network } from '../fixtures/network.js'
import { buildUpdateArchive, laterRelease, selfUpdateOptions, untilReleaseAndPhase } from '../releases/updates.js'

const patch = { modules: [exampleModule('etcd/v2')], health: 'probe:health' } as const
const patiently = { timeout: 240_000 }

async function untilRuns(peer: LocalPeer, server: string, cluster: string): Promise<void> {
  const etcdserver: unknown = expect.stringMatching(`^${server}`)
  await expect.poll(() => callEtcd(peer, '/version'), patiently).toEqual({ etcdserver, etcdcluster: `${cluster}.0` })
}

const etcdctl = join(import.meta.dirname, '../../.cache/etcd/3.4/etcdctl')

function values(ip: string, all: readonly string[]) {
  const urlOf = (host: string) => `http://${host}:2380`
  return {
    ETCD_NAME: ip,
    ETCD_INITIAL_CLUSTER: all.map(each => `${each}=${urlOf(each)}`).join(),
    ETCD_LISTEN_PEER_URLS: urlOf(ip),
    ETCD_INITIAL_ADVERTISE_PEER_URLS: urlOf(ip)
  }
}

async function startUnderWrites(...options: string[]) {
  const peers = await startCluster({ example: 'etcd', values, options })
  const client = new EtcdLoadClient(peers)
  const watch = watchMembers(peers, 2380)
  await client.untilMoreWrites()
  const finish = async (): Promise<void> => {
    for (const peer of peers) await peer.until('has committed', ({ floor }) => floor > 1, patiently.timeout)
    for (const peer of peers) await untilRuns(peer, '3.5', '3.5')
    await client.verify()
    expect(watch.upMin).toBe(2)
  }
  return { peers, client, watch, finish }
}

/** Waits until the other members report that the lost one stops them, which takes half a minute. They must still run etcd 3.4. */
async function expectStoppedBy(lost: ClusterMember, peers: readonly ClusterMember[]): Promise<void> {
  for (const peer of peers.filter(each => each !== lost)) {
    await peer.until('waits for a slot', ({ versions }) =>
      versions.some(({ reason }) => reason?.includes('at most 1 of the 3'))
    )
    const advice = `\`instar member gone ${shortenPeerId(lost.id)} --keys <dir>\` lets the other members continue`
    await peer.until('reports the stop', ({ problems }) => problems.join().includes(advice), patiently.timeout)
    await untilRuns(peer, '3.4', '3.4')
  }
}

/** With these options, only the limit keeps the members from upgrading at once. */
const overdue = ['--schedule', 'eager', '--deadline', '1s', '--deadline-spread', '0s']

/** Lets the release reach all members before a fault begins. */
async function releaseOnHold(peers: readonly ClusterMember[]): Promise<void> {
  for (const peer of peers) await runInstarAtPeer(peer, 'peer', 'policy', 'hold', 'on')
  await releaseExample(peers[0]!, 'etcd/v2', ...overdue)
  for (const peer of peers)
    await peer.until('is ready', ({ versions }) => versions.some(({ phase }) => phase === 'waiting'), patiently.timeout)
}

async function approve(peer: LocalPeer, version: number): Promise<void> {
  await peer.until(`waits for version ${version}`, ({ versions }) =>
    versions.some(each => each.version === version && each.phase === 'waiting')
  )
  await peer.control.approve(version)
  await peer.until(`runs version ${version}`, ({ running }) => running.version === version, patiently.timeout)
}

const directoriesOf = (peer: LocalPeer) => readdir(join(peer.dataDirectory, 'state/occupant'))

describe('three members of etcd, with a client that reads and writes', needsClusters, () => {
  it('upgrade one at a time and in their own directories, and lose no write', async () => {
    const { peers, finish } = await startUnderWrites()
    const directories = await Promise.all(peers.map(directoriesOf))
    await expect(network.upgrade(peers[0], { ...patch, back: 'copy' })).rejects.toThrow('never return to older files')
    await releaseExample(peers[0], 'etcd/v2')
    await finish()
    expect(await Promise.all(peers.map(directoriesOf))).toEqual(directories)
  })

  it('keep their quorum while Instar updates itself', { timeout: 1_800_000 }, async () => {
    const archive = await buildUpdateArchive(laterRelease(1))
    const { peers, client, watch } = await startUnderWrites(...selfUpdateOptions)
    await runInstarAtPeer(
      peers[0],
      'release',
      '--instar',
      archive,
      '--stable',
      '2s',
      ...signingOptions(),
      '--timeout',
      '3m',
      ...overdue
    )
    for (const peer of peers) await untilReleaseAndPhase(peer, laterRelease(1), 2, 'committed')
    await client.untilMoreWrites()
    await client.verify()
    expect(watch.upMin).toBe(2)
  })

  it('wait for a member that is already down', async () => {
    const { peers, client, finish } = await startUnderWrites()
    await peers[2].stop()
    await releaseExample(peers[0], 'etcd/v2', ...overdue)
    await expectStoppedBy(peers[2], peers)
    await client.untilMoreWrites()
    await peers[2].boot()
    await finish()
  })

  it('wait during a partition, on both of its sides', async () => {
    const { peers, client, watch, finish } = await startUnderWrites()
    const cutOff = peers[2]
    await releaseOnHold(peers)
    cutOff.machine.line.cut()
    watch.disturbed.add(cutOff)
    for (const peer of peers) await runInstarAtPeer(peer, 'resume', '--local')
    await expectStoppedBy(cutOff, peers)
    await client.untilMoreWrites()
    await untilRuns(cutOff, '3.4', '3.4')
    cutOff.machine.line.restore()
    watch.disturbed.clear()
    await finish()
  })

  it('wait for the holder of the slot after it was killed', async () => {
    const { peers, client, watch, finish } = await startUnderWrites()
    await releaseOnHold(peers)
    await Promise.all(peers.map(peer => runInstarAtPeer(peer, 'resume', '--local')))
    const upgraded = (peer: ClusterMember) =>
      peer.until('runs version 2', ({ running }) => running.version === 2).then(() => peer)
    const holder = await Promise.any(peers.map(upgraded))
    await holder.kill()
    watch.disturbed.add(holder)
    await expectStoppedBy(holder, peers)
    await client.untilMoreWrites()
    await holder.boot()
    watch.disturbed.clear()
    await finish()
  })

  it('stop before the last member, so that a revert still works', async () => {
    const { peers, client, watch } = await startUnderWrites()
    await releaseExample(peers[0], 'etcd/v2', '--before-last', 'approval')
    const floors = async () =>
      (await Promise.all(peers.map(peer => peer.control.status())))
        .map(({ floor }) => floor)
        .sort()
        .join()
    await expect.poll(floors, patiently).toBe('1,2,2')
    await untilAllMembersUp(peers[0])
    await runInstarAtPeer(peers[0], 'revert', '--stable', '2s', ...signingOptions())
    await expect.poll(floors, patiently).toBe('3,3,3')
    for (const peer of peers) await untilRuns(peer, '3.4', '3.4')
    await client.verify()
    expect(watch.upMin).toBe(2)
  })

  it('can roll back while one member is old, and afterwards only by a snapshot', async () => {
    const { peers, client, watch } = await startUnderWrites()
    const [first, , last] = peers
    const directories = await directoriesOf(first)
    const snapshot = join(network.directory, 'before.db')
    const saved = [...client.acknowledged]
    const { members } = await callEtcd<{ members: Array<{ name: string; clientURLs: [string] }> }>(
      first,
      '/v3/cluster/member/list',
      {}
    )
    const [url] = members.find(({ name }) => name === first.machine.ip)!.clientURLs
    first.machine.sh(`'${etcdctl}' --endpoints ${url} snapshot save '${snapshot}' 2>&1`)

    await network.upgrade(first, { ...patch, schedule: 'manual', stable: '40s' })
    await approve(first, 2)
    await untilRuns(first, '3.5', '3.4')
    await client.untilMoreWrites()
    expect(await directoriesOf(first)).toEqual(directories)
    await runInstarAtPeer(first, 'halt', '--local', '2')
    await untilRuns(first, '3.4', '3.4')
    await client.untilMoreWrites()

    await runInstarAtPeer(first, 'resume', '--local', '2')
    // The first peer needs no new approval, because its earlier one is still valid.
    await untilRuns(first, '3.5', '3.4')
    for (const peer of peers.slice(1)) await approve(peer, 2)
    for (const peer of peers) await untilRuns(peer, '3.5', '3.5')
    // The rollback fails, although this peer has not committed the version yet. etcd 3.4 refuses the files once all cluster members have
    // upgraded, as etcd's manual documents.
    await runInstarAtPeer(last, 'halt', '--local', '2')
    await last.until(
      'reports the refusal',
      ({ problems }) => /cannot be downgraded.*has given up/.test(problems.join()),
      patiently.timeout
    )
    await untilRuns(last, '3.5', '3.5')
    await network.upgrade(first, { ...patch, supersedes: 2, schedule: 'manual' })
    await approve(last, 3)
    await untilAllMembersUp(last)
    await client.verify()
    expect(watch.upMin).toBe(2)

    await network.stop({ keep: true })
    const tooLate = client.acknowledged.slice(-10)
    const restore = (folder: string, own: Record<string, string>) =>
      promisify(execFile)(etcdctl, [
        ...['snapshot', 'restore', snapshot, '--name', own['ETCD_NAME']!, '--data-dir', join(folder, 'etcd')],
        ...['--initial-cluster', own['ETCD_INITIAL_CLUSTER']!, '--initial-cluster-token', 'restored'],
        ...['--initial-advertise-peer-urls', own['ETCD_LISTEN_PEER_URLS']!]
      ])
    for (const peer of await startCluster({ example: 'etcd', values, restore })) {
      await untilRuns(peer, '3.4', '3.4')
      expect(await findMissingKeys(peer, [...saved, ...tooLate])).toEqual(tooLate)
    }
  })
})

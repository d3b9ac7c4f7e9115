import { execFile, spawn, type ChildProcessWithoutNullStreams } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, onTestFinished, test } from 'vitest'
import { needsClusters, runInstarAtPeer, signingOptions, untilAllMembersUp } from '../fixtures/clusters/cluster.js'
import { createLab } from '../fixtures/lab/lab.js'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'
import { onPort4001, untilCommitted, untilRelays } from '../networks/homes.js'

const etcdctl = join(import.meta.dirname, '../../.cache/etcd/3.4/etcdctl')
const patiently = { timeout: 240_000 }
const keysIn = (output: string): string[] => output.match(/^key-\d+$/gm) ?? []

async function ask(address: string, ...words: string[]): Promise<string> {
  return (await promisify(execFile)(etcdctl, ['--endpoints', address, '--command-timeout', '40s', ...words])).stdout
}

/**
 * Runs `etcdctl watch`, and returns a function that lists the keys that it has printed. The command ends if its member has no leader, as
 * after a restart. It then starts again from the next revision. After any other end, the function returns the command's error.
 */
function watch(address: string): () => string[] | string {
  let output = ''
  let failure: string | undefined
  let child: ChildProcessWithoutNullStreams
  const start = (): void => {
    // An empty store has the revision 1, and each write adds one.
    const revision = keysIn(output).length + 2
    child = spawn(etcdctl, ['--endpoints', address, 'watch', '--rev', `${revision}`, '--prefix', 'key-'])
    let errors = ''
    child.stdout.on('data', (part: Buffer) => (output += part.toString()))
    child.stderr.on('data', (part: Buffer) => (errors += part.toString()))
    child.on('close', () => {
      if (failure === undefined && errors.includes('etcdserver: no leader')) start()
      else failure ??= errors
    })
  }
  start()
  onTestFinished(() => {
    failure = 'the test is over'
    child.kill()
  })
  return () => failure ?? keysIn(output)
}

test(
  'etcd forms a cluster with two members behind routers, and loses no write or event of etcdctl in its upgrade',
  { ...needsClusters, timeout: 900_000 },
  async () => {
    const lab = await createLab()
    const homes = [await lab.addHome('random'), await lab.addHome('random')]
    const machines = [await lab.addServer(), await homes[0]!.addMachine(), await homes[1]!.addMachine()]
    await createNetwork({ classes: [fixtureModule('clusters/etcd-3.4')] })
    const addresses: string[] = []
    for (const [i, machine] of machines.entries()) {
      const port = await machine.forward()
      const peer = network.addPeer(`member-${i + 1}`)
      await peer.start(machine.peerOptions('--allow-programs', '--http', `${port}`, ...(i === 0 ? onPort4001 : [])))
      if (i > 0) await untilRelays(peer, 1)
      addresses.push(`127.0.0.1:${port}`)
    }
    const { peers } = network
    for (const peer of peers) await peer.until('knows the others', ({ peerCounts }) => peerCounts.admitted === 2)
    const token = join(network.directory, 'token')
    await writeFile(token, 'homes')
    await Promise.all(
      peers.map(peer =>
        runInstarAtPeer(peer, 'service', 'config', '--set', 'ETCD_INITIAL_CLUSTER_TOKEN', '--file', token)
      )
    )
    for (const peer of peers) await untilAllMembersUp(peer)
    const versions = () =>
      Promise.all(
        addresses.map(async each => /"version":"(3\.\d)/.exec(await ask(each, 'endpoint', 'status', '-w', 'json'))?.[1])
      )
    expect(await versions()).toEqual(['3.4', '3.4', '3.4'])

    const watches = addresses.map(watch)
    const load = { acknowledged: new Array<string>(), failures: new Array<string>(), isOver: false }
    onTestFinished(() => void (load.isOver = true))
    const writing = (async () => {
      for (let i = 0; !load.isOver; i++)
        await ask(addresses[i % 3]!, 'put', `key-${i}`, 'value').then(
          () => load.acknowledged.push(`key-${i}`),
          (error: unknown) => load.failures.push((error as Error).message)
        )
    })()
    const untilMoreWrites = () =>
      expect.poll(() => load.acknowledged.length, patiently).toBeGreaterThan(load.acknowledged.length + 20)
    await untilMoreWrites()
    await runInstarAtPeer(
      peers[0]!,
      'release',
      fixtureModule('clusters/etcd-3.5'),
      '--stable',
      '2s',
      ...signingOptions()
    )
    for (const peer of peers) await untilCommitted(peer, 2, 400_000)
    await untilMoreWrites()
    load.isOver = true
    await writing

    expect(await versions()).toEqual(['3.5', '3.5', '3.5'])
    console.info(`etcd between homes: ${load.acknowledged.length} writes`, load.failures)
    // A write can fail while etcd elects a leader, and may take effect nevertheless.
    expect(load.failures.filter(each => !each.includes('etcdserver: '))).toEqual([])
    for (const [i, address] of addresses.entries()) {
      const stored = keysIn(await ask(address, 'get', '--prefix', '--keys-only', '--sort-by', 'CREATE', 'key-'))
      expect(stored).toEqual(expect.arrayContaining(load.acknowledged))
      await expect.poll(watches[i]!, { timeout: 30_000 }).toEqual(stored)
    }
  }
)

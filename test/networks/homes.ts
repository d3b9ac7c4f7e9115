import { randomBytes } from 'node:crypto'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { encodeTicket, parseTicket } from '@instar/formats'
import { LocalPeer, runInstar } from '@instar/cli/testing'
import { expect, onTestFinished } from 'vitest'
import { createLab, type Lab, type Machine, type RouterKind } from '../fixtures/lab/lab.js'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'

export const onPort4001 = ['--listen', '/ip4/0.0.0.0/tcp/4001']

/** Creates a lab, and a network whose first peer runs on a public server. */
export async function startPublicServer(words = onPort4001, module = 'branch') {
  const lab = await createLab()
  const machine = await lab.addServer('server.example.org')
  await createNetwork({ classes: [fixtureModule(module)] })
  onTestFinished(() => {
    const crashed = network.peers.filter(({ running, lastEnd }) => !running && lastEnd?.code !== 0)
    expect(
      crashed.flatMap(({ output, lastEnd }) => [...output.slice(-30), JSON.stringify(lastEnd)]).join('\n'),
      'the last lines of crashed peers'
    ).toBe('')
  })
  return { lab, machine, server: await startPeerOnMachine(machine, ...words) }
}

/** Starts a new peer of the network on this machine, and waits until it serves. */
export async function startPeerOnMachine(machine: Machine, ...words: string[]): Promise<LocalPeer> {
  const peer = network.addPeer(`peer-${network.peers.length + 1}`)
  await peer.start(machine.peerOptions(...words))
  await untilServing(peer)
  return peer
}

/** Starts a peer behind its own home router, and waits until it has `relays` relays. */
export async function startPeerBehindRouter(lab: Lab, kind: RouterKind, relays = 1) {
  const home = await lab.addHome(kind)
  const peer = await startPeerOnMachine(await home.addMachine())
  await untilRelays(peer, relays)
  return Object.assign(peer, { home })
}

/** Creates an invitation with which peers can join. If `addresses` is given, it replaces the addresses in the invitation. */
export async function createInvitationText(at: LocalPeer, addresses?: readonly string[]): Promise<string> {
  const ticket = parseTicket(await runInstarAtPeer(at, 'invite', '--keys', network.keysDirectory))
  return encodeTicket({ ...ticket, addresses: addresses ?? ticket.addresses })
}

export async function joinWithInvitation(ticket: string, machine: Machine, ...words: string[]): Promise<LocalPeer> {
  const name = `peer-${network.peers.length + 1}`
  const peer = new LocalPeer(name, join(network.directory, name), async () => ticket)
  network.peers.push(peer)
  await peer.start(machine.peerOptions(...words))
  return peer
}

/** Runs an `instar` command with the peer's data directory, expects it to succeed, and returns its output. */
export async function runInstarAtPeer(peer: LocalPeer, ...words: string[]): Promise<string> {
  const { code, out, err } = await runInstar([...words, '--data', peer.dataDirectory])
  expect(code, err).toBe(0)
  return out
}

export async function call(from: LocalPeer, to: LocalPeer, method: string, ...args: Array<string | number>) {
  return (await from.control.call({ peer: to.id, method, args, version: 1, timeoutMs: 60_000 })).result
}

/**
 * Deposits 1 at each peer, from a client on this machine, and returns the balances. The client exits only once every balance has reached
 * `awaited`.
 */
export async function depositFrom(
  machine: Machine,
  peers: readonly LocalPeer[],
  awaited = -Infinity
): Promise<unknown> {
  const script = `
    const [ticket, ...peers] = process.argv.slice(1)
    const client = await (await import('@instar/client')).connect({ ticket })
    const call = { className: 'Branch', version: 1, method: 'deposit', args: [1], deadlineMs: 60_000 }
    console.log(JSON.stringify(await Promise.all(peers.map(peer => client.call(peer, call)))))
    const balanceOf = peer => client.call(peer, { ...call, method: 'balance', args: [] })
    for (const peer of peers) while ((await balanceOf(peer)) < ${awaited}) await new Promise(resolve => setTimeout(resolve, 200))
    await client.close()`
  return JSON.parse(
    await machine.node('--input-type=module', '-e', script, await network.clientTicket(), ...peers.map(({ id }) => id))
  )
}

/** Writes a patch whose bundle has this size, and returns its path. The padding is random Base64, so compression saves at most a quarter. */
export async function writeLargePatch(bytes: number): Promise<string> {
  // A module must lie in the same project as the modules that it imports.
  const folder = join(import.meta.dirname, '../../.cache', basename(network.directory))
  await mkdir(folder, { recursive: true })
  onTestFinished(() => rm(folder, { recursive: true }))
  const path = join(folder, 'large.ts')
  const ballast = `Object.assign(globalThis, { ballast: '${randomBytes(bytes * 0.75).toString('base64')}' })`
  await writeFile(path, `export { default } from ${JSON.stringify(fixtureModule('branch-v2'))}\n${ballast}\n`)
  return path
}

export const untilServing = (peer: LocalPeer) => peer.until('serves', ({ served }) => served !== undefined, 180_000)

export const untilRelays = (peer: LocalPeer, count: number) =>
  peer.until(`has ${count} relays`, ({ reach }) => reach?.relays.length === count)

export const untilCommitted = (peer: LocalPeer, version: number, timeoutMs = 180_000) =>
  peer.until(`has committed version ${version}`, ({ floor }) => floor === version, timeoutMs)

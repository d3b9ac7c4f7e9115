// What an idle peer sends in a day, in a network that is too large for one machine. The measured build encodes each message, and runs the
// roll call. The rates and the sizes of the frames around a message are stated here, and the suite checks them against real peers.

import { randomBytes, randomInt } from 'node:crypto'
import type { headsOf, restoreTrust } from '@instar/signer'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { importFrom } from '../other-build.js'

/** The data of a real member, from which the model builds its messages. */
export interface Specimen {
  readonly clone: string
  readonly network: string
  readonly envelope: Uint8Array
  readonly documents: readonly Uint8Array[]
}

export const dayMs = 86_400_000
/** The headers of IPv4 and TCP, with timestamps. */
export const headerBytes = 52
/** A packet with an empty frame of Yamux, encrypted by Noise. */
const frameBytes = headerBytes + 18 + 12
/** A message costs a frame and an acknowledgement. */
const messageBytes = frameBytes + headerBytes
const pingBytes = frameBytes + messageBytes
/** Each end opens the stream, names the protocol and closes the stream. */
const streamBytes = 2 * (3 * frameBytes + 36 + headerBytes)
const keepAliveMs = 90_000
const syncMs = 60_000

type Compress = (plain: Uint8Array, bytesMax: number) => Uint8Array

interface Pings {
  readonly everyMs: number
  readonly idleRounds: number
  readonly fewMembers: number
}

/** Returns the megabytes that a peer sends in a day, and the kilobytes that it sends for one roll call. */
export async function modelIdleDay(specimen: Specimen, members: number, connections: number) {
  const { pingLimits } = await importFrom<{ pingLimits: Pings }>(specimen.clone, 'network/dist/overlay/limits.js')
  const { everyMs, idleRounds, fewMembers } = pingLimits
  const keys = await Promise.all(Array.from({ length: members }, () => generateKeyPair('Ed25519')))
  const ids = keys.map(key => key.publicKey.toString())
  const pingMs = everyMs * (connections > fewMembers ? idleRounds : 1)
  const pings = connections * pingBytes * (dayMs / pingMs + dayMs / keepAliveMs)
  const syncs = ((await syncBytes(specimen, ids)) * dayMs) / syncMs
  const rollCall = await simulateRollCall(specimen.clone, ids, connections)
  return { sent: (pings + syncs + rollCall.bytes * rollCall.perDay) / 1e6, 'roll call': rollCall.bytes / 1e3 }
}

/** Returns the bytes of both ends for one exchange between peers that agree. */
async function syncBytes(specimen: Specimen, ids: string[]): Promise<number> {
  const { clone, network, envelope, documents } = specimen
  const build = {
    ...(await importFrom<{ encodeMessage(message: object): Uint8Array }>(clone, 'network/dist/sync/messages.js')),
    ...(await importFrom<{ headsOf: typeof headsOf; restoreTrust: typeof restoreTrust }>(clone, 'signer/dist/index.js'))
  }
  const peers = ids.slice(0, 2).map(peer => {
    return { peer, addresses: [`/ip4/127.0.0.1/tcp/${randomInt(32_768, 61_000)}/p2p/${peer}`], lastSeenMs: Date.now() }
  })
  const hello = {
    ...{ type: 'hello', network, version: 1, chainId: randomBytes(32).toString('hex'), clockMs: Date.now() },
    ...{ heads: build.headsOf(build.restoreTrust(network, documents)), peers, certificates: [] }
  }
  const both = [
    { known: [[ids.at(-1), 1, 9, true]], announcements: [envelope], digest: [randomBytes(9).toString('base64')] },
    { known: [], announcements: [], digest: [] }
  ]
  const { compress } = await importFrom<{ compress: Compress }>(clone, 'network/dist/overlay/compression.js')
  const sizes = both.map(each => compress(build.encodeMessage({ ...hello, ...each }), Infinity).length)
  return sizes.reduce((sum, size) => sum + messageBytes + size, streamBytes)
}

interface RollCall {
  suspect(): void
  tick(): void
  receive(from: string, message: object): void
}

interface RollCallModule {
  readonly RollCall: new (init: object) => RollCall
  readonly routineRollCallMs: number
}

/** Runs one roll call among randomly connected peers, and returns the bytes per peer. */
async function simulateRollCall(clone: string, ids: readonly string[], connections: number) {
  const build = {
    ...(await importFrom<RollCallModule>(clone, 'network/dist/liveness/roll-call.js')),
    ...(await importFrom<{ encodeRollCall(message: object): Uint8Array }>(
      clone,
      'network/dist/liveness/roll-call-streams.js'
    ))
  }
  const links = new Map(ids.map(id => [id, new Set<string>()]))
  for (const [i, a] of ids.entries())
    for (const b of ids.slice(0, i).filter(() => Math.random() * (ids.length - 1) < connections)) {
      links.get(a)?.add(b)
      links.get(b)?.add(a)
    }
  let [nowMs, bytes, results] = [0, 0, 0]
  const mail: Array<() => void> = []
  const peers = new Map<string, RollCall>()
  for (const self of ids) {
    const send = (to: string, message: object): void => {
      bytes += messageBytes + build.encodeRollCall(message).length
      mail.push(() => peers.get(to)?.receive(self, message))
    }
    const view = { known: () => ids.filter(id => id !== self), neighbours: () => links.get(self), isMember: () => true }
    const onResult = (_: unknown, absent: readonly string[]) => (results += Number(absent.length === 0))
    peers.set(self, new build.RollCall({ ...view, self, tickMs: 1000, monoMs: () => nowMs, send, onResult }))
  }
  peers.values().next().value?.suspect()
  for (; nowMs < syncMs; nowMs += 1000)
    for (const peer of peers.values()) {
      peer.tick()
      for (const deliver of mail) deliver()
      mail.length = 0
    }
  if (results !== ids.length) throw new Error('the simulated roll call has not found all members')
  return { bytes: bytes / ids.length, perDay: dayMs / build.routineRollCallMs }
}

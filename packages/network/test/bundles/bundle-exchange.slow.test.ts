import { createHash, randomBytes } from 'node:crypto'
import { appendFile, mkdtemp, rm, truncate, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { bundleChunkBytes, encodeBundleManifest } from '@instar/formats'
import { Channel, createConnectionModules, Libp2pTransport } from '@instar/rpc'
import { identify } from '@libp2p/identify'
import { createLibp2p, type Libp2p } from 'libp2p'
import { afterEach, describe, expect, it } from 'vitest'
import { pino } from 'pino'
import { RejectionCounter } from '../../src/overlay/rejection-counter.js'
import { BundleExchange, type BundleExchangeInit } from '../../src/bundles/bundle-exchange.js'
import { bundleProtocol, bundleRequestSchema, encodeBundleMessage } from '../../src/bundles/bundle-messages.js'
import type { BundleFetchLimits } from '../../src/bundles/download.js'
import { compressZstd, decodeBundleMessage, encodeChunkRuns } from '../../src/bundles/piece.js'
import { BundleStore, manifestPartBytes } from '../../src/bundles/bundle-store.js'

const cleanUp: (() => Promise<void>)[] = []
afterEach(async () => {
  for (const clean of cleanUp.splice(0).reverse()) await clean()
})

/** The bytes of all answers so far. */
let wireBytes = 0
const open = { isAdmitted: () => true, mayDownload: () => true, isPublished: () => true }

type Streams = ConstructorParameters<typeof BundleExchange>[0]['overlay']

interface Peer {
  readonly id: string
  readonly streams: Streams
  readonly node: Libp2p
}

/** Libp2p nodes on loopback that know each other's addresses. */
async function network(count: number): Promise<Peer[]> {
  const nodes: Libp2p[] = []
  while (nodes.length < count) {
    const node = await createLibp2p({
      addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] },
      ...createConnectionModules(),
      services: { identify: identify() },
      connectionMonitor: { enabled: false },
      connectionManager: { inboundConnectionThreshold: 1000 }
    })
    nodes.push(node)
  }
  cleanUp.push(async () => {
    for (const node of nodes) await node.stop()
  })
  return nodes.map(node => ({
    id: node.peerId.toString(),
    node,
    streams: {
      async handle(protocol, handler, options) {
        await node.handle(
          protocol,
          (stream, connection) => handler(stream, connection.remotePeer.toString(), connection),
          options
        )
      },
      async openStream(peer, protocol, options) {
        const to = nodes.find(each => each.peerId.toString() === peer)
        if (to === undefined) throw new Error('no such peer')
        const stream = await node.dialProtocol(to.getMultiaddrs(), protocol, options ?? {})
        stream.addEventListener('message', ({ data }) => (wireBytes += data.byteLength))
        return stream
      }
    }
  }))
}

/** Ends a download that hangs. No download may wait for the longer timeout of a stalled peer. */
const hangMs = 120_000
const quick: Partial<BundleFetchLimits> = { stallMs: 3_600_000, slowMs: 200, backoffMs: [10, 50] }

async function member(
  peer: Peer,
  directory?: string,
  more: Partial<BundleExchangeInit> = {}
): Promise<{ store: BundleStore; exchange: BundleExchange }> {
  const folder = directory ?? (await temporary())
  const store = new BundleStore({ directory: folder })
  await store.start()
  const exchange = new BundleExchange({ ...open, store, overlay: peer.streams, limits: quick, ...more })
  await exchange.start()
  cleanUp.push(() => exchange.stop())
  return { store, exchange }
}

async function temporary(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'instar-exchange-'))
  cleanUp.push(() => rm(folder, { recursive: true, force: true }))
  return folder
}

/** Lets a peer offer the first wanted chunk, and send what `chunkOf` returns. Returns the requests that it has got. */
async function impostor(
  peer: Peer,
  chunkOf: (number: number) => Promise<Uint8Array | undefined>,
  manifest = manifestBytes
) {
  const asked: string[] = []
  const onCall = async (_header: unknown, body: Uint8Array): Promise<Uint8Array> => {
    const request = decodeBundleMessage(bundleRequestSchema, body)!
    asked.push(request.ask)
    if (!('chunks' in request)) return compressZstd(manifest)
    const header = encodeBundleMessage({ chunks: encodeChunkRuns(request.chunks.slice(0, 1)), bytes: 1 })
    if (request.ask === 'offer') return header
    const chunk = await chunkOf(request.chunks[0]!)
    return Buffer.concat(chunk === undefined ? [] : [header, Buffer.from('\n'), await compressZstd(chunk)])
  }
  await peer.streams.handle(bundleProtocol, stream => {
    new Channel({ transport: new Libp2pTransport(stream), onCall })
  })
  return asked
}

/** Fetches a bundle, and returns the bytes on the wire. */
async function fetchFrom({ exchange }: { exchange: BundleExchange }, id: string, ...peers: Peer[]): Promise<number> {
  const before = wireBytes
  await exchange.fetch(id, { providers: () => peers.map(each => each.id), signal: AbortSignal.timeout(hangMs) })
  return wireBytes - before
}

function programOf(contents: Record<string, Uint8Array>): [Uint8Array, Map<string, Uint8Array>] {
  const listed = Object.entries(contents).map(([path, bytes]) => ({
    path,
    bytes: bytes.length,
    sha256: digest(bytes),
    chunks: Array.from({ length: Math.ceil(bytes.length / bundleChunkBytes) }, (_, i) =>
      digest(bytes.subarray(i * bundleChunkBytes, (i + 1) * bundleChunkBytes))
    )
  }))
  return [encodeBundleManifest({ format: 2, files: listed }), new Map(Object.entries(contents))]
}

const digest = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex')
const large = randomBytes(20 * bundleChunkBytes + 11)
const chunks = Array.from({ length: 21 }, (_, i) => large.subarray(i * bundleChunkBytes, (i + 1) * bundleChunkBytes))
const manifestBytes = encodeBundleManifest({
  format: 1,
  files: [{ path: 'a/code.mjs', bytes: large.byteLength, sha256: digest(large), chunks: chunks.map(digest) }]
})
const bundle = digest(manifestBytes)
const files = new Map([['a/code.mjs', new Uint8Array(large)]])

describe('fetching a bundle', () => {
  it('fetches chunks from several peers, and then serves them itself', async () => {
    const [a, b, c, d] = await network(4)
    const from = [await member(a!), await member(b!)]
    for (const { store } of from) await store.put(manifestBytes, files)
    const { exchange, store } = await member(c!)
    await exchange.fetch(bundle, {
      providers: () => [a!.id, b!.id],
      signal: AbortSignal.timeout(hangMs)
    })
    expect(store.has(bundle)).toBe(true)
    await a!.node.stop()
    await b!.node.stop()
    const late = await member(d!)
    await late.exchange.fetch(bundle, { providers: () => [a!.id, b!.id, c!.id], signal: AbortSignal.timeout(hangMs) })
    expect(await late.store.modulePath({ bundle, entry: 'a/code.mjs' })).toContain(bundle)
  })

  it.each([manifestPartBytes, 2.5 * manifestPartBytes])(
    'searches for a provider, and fetches a manifest of %d bytes in parts',
    async size => {
      const [far, near, me] = await network(3)
      const padded = Buffer.from(Buffer.from(manifestBytes).toString().padEnd(size))
      const id = await (await member(far!)).store.put(padded, files)
      await member(near!)
      const { exchange, store } = await member(me!)
      let providers = [near!.id]
      const search = () => (providers = [near!.id, far!.id])
      await exchange.fetch(id, { providers: () => providers, search, signal: AbortSignal.timeout(hangMs) })
      expect(store.has(id)).toBe(true)
    }
  )

  it.each([
    ['a wrong piece', manifestBytes],
    ['the manifest of another bundle', encodeBundleManifest({ format: 1, files: [] })]
  ])('drops a peer that sends %s, and asks it for no other bundle', async (_what, manifest) => {
    const [honest, evil, me] = await network(3)
    const { store: theirs } = await member(honest!)
    const asked = await impostor(evil!, async () => randomBytes(bundleChunkBytes), manifest)
    const refusals = new RejectionCounter({ log: pino({ level: 'silent' }) })
    const liar = Promise.withResolvers<string>()
    const mine = await member(me!, undefined, { refusals, onLiar: liar.resolve })
    const fetched = fetchFrom(mine, bundle, evil!, honest!)
    expect(await liar.promise).toBe(evil!.id)
    await theirs.put(manifestBytes, files)
    await fetched
    const before = asked.length
    await fetchFrom(mine, await theirs.put(...programOf({ other: randomBytes(9) })), evil!, honest!)
    expect(asked).toHaveLength(before)
    expect(refusals.all()).toEqual([{ kind: 'bundle', reason: 'Lied', count: 1 }])
  })

  it('compresses many small files together', async () => {
    const [a, b] = await network(2)
    const shared = randomBytes(2000)
    const small = Array.from(
      { length: 500 },
      (_, i) => [`f${1000 + i}`, Buffer.concat([shared, Buffer.from(`${i}`)])] as const
    )
    const id = await (await member(a!)).store.put(...programOf(Object.fromEntries(small)))
    expect(await fetchFrom(await member(b!), id, a!)).toBeLessThan(100_000)
  })

  it('gets pieces from peers whose own downloads are not complete', async () => {
    const [me, ...halves] = await network(3)
    for (const [i, half] of halves.entries()) {
      const partial = await (await member(half)).store.openPartial(manifestBytes)
      for (const ref of partial.chunks) if (ref.chunk % 2 === i) await partial.write(ref, chunks[ref.chunk]!)
    }
    expect(await fetchFrom(await member(me!), bundle, ...halves)).toBeLessThan(1.2 * large.length)
  })

  it('answers only peers that may download, and keeps only published bundles for them', async () => {
    const [server, stranger, author] = await network(3)
    const theirs = await member(server!, undefined, {
      mayDownload: (_peer, pass) => pass === 'right',
      isPublished: () => false
    })
    expect(await (await member(stranger!)).exchange.requestCopyStatus(server!.id, bundle, true)).toBeUndefined()
    const { exchange } = await member(author!, undefined, { pass: () => 'right' })
    expect(await exchange.requestCopyStatus(server!.id, bundle, true)).toEqual({ complete: false, done: 0 })
    expect(theirs.exchange.progress().size).toBe(0)
  })

  it.each(['up', 'down'])('is never faster than the limit %s', async direction => {
    const [a, b] = await network(2)
    const limited = { mbits: { [direction]: 20 } }
    await (await member(a!, undefined, limited)).store.put(manifestBytes, files)
    const [mine, beganMs] = [await member(b!, undefined, limited), performance.now()]
    const bytes = await fetchFrom(mine, bundle, a!)
    // The first piece needs no wait. A slow machine only makes this easier to pass.
    expect(bytes - 3 * bundleChunkBytes).toBeLessThan(2500 * (performance.now() - beganMs))
  })

  it('completes although one peer never sends its chunks', async () => {
    const [honest, slow, me] = await network(3)
    const { store: theirs } = await member(honest!)
    await theirs.put(manifestBytes, files)
    await impostor(slow!, () => new Promise(() => undefined))
    const { exchange, store } = await member(me!)
    await exchange.fetch(bundle, { providers: () => [slow!.id, honest!.id], signal: AbortSignal.timeout(hangMs) })
    expect(store.has(bundle)).toBe(true)
  })

  it('continues a download after a restart', async () => {
    const [half, honest, me] = await network(3)
    await impostor(half!, async number => (number < 10 ? chunks[number] : undefined))
    const directory = await temporary()
    const first = await member(me!, directory)
    const stopped = fetchFrom(first, bundle, half!).catch((thrown: unknown) => thrown)
    await expect
      .poll(() => first.exchange.progress().get(bundle)?.done, { timeout: 20_000 })
      .toBeGreaterThan(8 * bundleChunkBytes)
    await first.exchange.stop()
    expect(await stopped).toMatchObject({ code: 'Stopped' })
    await (await member(honest!)).store.put(manifestBytes, files)
    await me!.node.unhandle(bundleProtocol)
    expect(await fetchFrom(await member(me!, directory), bundle, honest!)).toBeLessThan(12 * bundleChunkBytes)
  })

  it('reports why it waits, and continues when a peer has the bundle', async () => {
    const [honest, me] = await network(2)
    const { store: theirs } = await member(honest!)
    const { exchange, store } = await member(me!)
    const known: string[] = []
    const fetched = exchange.fetch(bundle, { providers: () => known, signal: AbortSignal.timeout(hangMs) })
    const reason = () => exchange.progress().get(bundle)?.reason
    await expect.poll(reason).toMatch(/waits for a connection to an admitted peer/)
    expect(exchange.progress().get(bundle)?.isStalled).toBe(false)
    known.push(honest!.id)
    await expect.poll(reason).toMatch(/none of the 1 peers/)
    await theirs.put(manifestBytes, files)
    await fetched
    expect(store.has(bundle)).toBe(true)
  })

  it('finds an honest peer among several that claim to have the bundle but send no chunks', async () => {
    const [honest, me, ...crowd] = await network(2 + 3)
    const { store: theirs } = await member(honest!)
    await theirs.put(manifestBytes, files)
    for (const each of crowd) {
      await impostor(each, async () => undefined)
    }
    // Each round asks only two peers, and the fixed `random` function makes the fetch try the dishonest peers first.
    const { exchange, store } = await member(me!, undefined, { limits: { ...quick, providersMax: 2 }, random: () => 0 })
    await exchange.fetch(bundle, {
      providers: () => [...crowd.map(each => each.id), honest!.id],
      signal: AbortSignal.timeout(hangMs)
    })
    expect(store.has(bundle)).toBe(true)
  })

  it('asks an admitted peer again, however many new identities offer the bundle', async () => {
    const [honest, me] = await network(2)
    await (await member(honest!)).store.put(manifestBytes, files)
    let [rounds, invented] = [0, 0]
    const overlay: Streams = {
      ...me!.streams,
      // The admitted peer delivers nothing in the first round.
      openStream: async (peer, ...rest) => me!.streams.openStream(rounds === 1 ? 'nobody' : peer, ...rest)
    }
    const { exchange, store } = await member(me!, undefined, { overlay, isAdmitted: peer => peer === honest!.id })
    const strangers = () => Array.from({ length: ++rounds === 1 ? 0 : 6 }, () => `stranger ${invented++}`)
    await exchange.fetch(bundle, { providers: () => [honest!.id, ...strangers()], signal: AbortSignal.timeout(hangMs) })
    expect(store.has(bundle)).toBe(true)
  })

  it('serves other peers while one peer requests many chunks and reads none', async () => {
    const [server, slow, me] = await network(3)
    const refusals = new RejectionCounter({ log: pino({ level: 'silent' }) })
    const { store: theirs } = await member(server!, undefined, { refusals })
    await theirs.put(manifestBytes, files)
    // The slow peer requests more than the limits allow, on as many streams as possible, and reads no answer.
    const connection = await slow!.node.dial(server!.node.getMultiaddrs())
    for (let i = 0; i < 8; i++) {
      const stream = await connection.newStream(bundleProtocol)
      const channel = new Channel({ transport: new Libp2pTransport(stream) })
      cleanUp.push(async () => channel.abort('done'))
      stream.pause()
      for (let chunk = 0; chunk < 20; chunk++) {
        const header = { version: 1, className: 'bundle', method: 'chunk', seq: 0, doneBelow: 0, remainingMs: 60_000 }
        channel
          .request(header, encodeBundleMessage({ ask: 'piece', bundle, chunks: [[chunk, 1]] }))
          .catch(() => undefined)
      }
    }
    await expect.poll(() => refusals.all().map(({ reason }) => reason)).toContain('Busy')
    const { exchange, store } = await member(me!)
    await exchange.fetch(bundle, { providers: () => [server!.id], signal: AbortSignal.timeout(hangMs) })
    expect(store.has(bundle)).toBe(true)
  })
})

describe('a changed file', () => {
  /** Starts an author with deltas, and two peers that have only the base. The file has a new name, and its content has moved. */
  async function release(old: Uint8Array) {
    const peers = await network(3)
    const [author, second, third] = await Promise.all(peers.map(async peer => ({ ...peer, ...(await member(peer)) })))
    const [base] = await Promise.all(
      [author!, second!, third!].map(({ store }) => store.put(...programOf({ 'app-1': old })))
    )
    const id = await author!.store.put(...programOf({ 'app-2': Buffer.concat([randomBytes(999), old]) }))
    await author!.store.createDeltas(id, base!, AbortSignal.timeout(hangMs))
    return {
      author: author!,
      second: second!,
      third: third!,
      id,
      base: base!,
      delta: join(author!.store.folderOf(id), 'deltas/0')
    }
  }
  type Release = Awaited<ReturnType<typeof release>>

  it('travels as deltas, also from a peer that is not its author', async () => {
    const { author, second, third, id } = await release(randomBytes(9_000_000))
    expect(await fetchFrom(second, id, author)).toBeLessThan(50_000)
    expect(await fetchFrom(third, id, second)).toBeLessThan(50_000)
  })

  it.each<[string, (release: Release) => Promise<void>]>([
    ['the delta is missing', ({ delta }) => rm(delta)],
    ['the delta is damaged', ({ delta }) => truncate(delta, 500)],
    ['the delta is too large', ({ delta }) => appendFile(delta, Buffer.alloc(2_000_000))],
    ['the base is missing', ({ second, base }) => second.store.remove(base)],
    [
      'the base is damaged',
      ({ second, base }) => writeFile(join(second.store.folderOf(base), 'files/app-1'), 'damage', { flag: 'r+' })
    ]
  ])('travels whole if %s', async (_what, damage) => {
    const released = await release(randomBytes(600_000))
    await damage(released)
    expect(await fetchFrom(released.second, released.id, released.author)).toBeGreaterThan(600_000)
  })
})

import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { encodeBundleManifest, sha256Hex } from '@instar/formats'
import pLimit from 'p-limit'
import { expect, it, onTestFinished } from 'vitest'
import type { PieceOffer } from '../../src/bundles/bundle-messages.js'
import { BundleStore } from '../../src/bundles/bundle-store.js'
import { BundleDownload } from '../../src/bundles/download.js'
import { compressChunksIntoPiece } from '../../src/bundles/piece.js'
import type { BundleProvider } from '../../src/bundles/provider.js'
import { ProviderRanking } from '../../src/bundles/provider-ranking.js'

function programOf(...paths: string[]): [Uint8Array, Map<string, Uint8Array>] {
  const files = paths.map(path => ({ path, bytes: path.length, sha256: sha256Hex(path), chunks: [sha256Hex(path)] }))
  return [encodeBundleManifest({ format: 2, files }), new Map(paths.map(path => [path, Buffer.from(path)]))]
}

async function createStore(): Promise<BundleStore> {
  const directory = await mkdtemp(join(tmpdir(), 'instar-download-'))
  onTestFinished(() => rm(directory, { recursive: true }))
  const store = new BundleStore({ directory })
  await store.start()
  return store
}

/** Prepares a download of four chunks, in which no claim ever becomes slow. `add` adds an honest provider with some changes. */
async function createDownload() {
  const [theirs, store, program] = [await createStore(), await createStore(), programOf('a', 'b', 'c', 'd')]
  const bundle = await theirs.put(...program)
  const held = (await theirs.findServableBundle(bundle))!
  const providers = new Map<string, BundleProvider>()
  const add = (peer: string, changes: Partial<BundleProvider> = {}): BundleProvider => {
    const provider = {
      peer,
      isOpen: true,
      heardMs: 0,
      awaitConnection: async () => true,
      fetchManifest: async () => program[0],
      requestOffer: async (_bundle, wanted) => ({ chunks: [...wanted], bytes: 1 }),
      fetchPiece: (_bundle, chunks) => compressChunksIntoPiece(held, chunks),
      fetchDelta: (_bundle, { chunks }) => compressChunksIntoPiece(held, chunks),
      close: (): void => void Object.assign(provider, { isOpen: false }),
      ...changes
    } as BundleProvider
    providers.set(peer, provider)
    return provider
  }
  const download = new BundleDownload({
    bundle,
    store,
    rate: undefined,
    inTurn: pLimit(1),
    record: new ProviderRanking(Date.now, Math.random),
    limits: { providersMax: 6, stallMs: Infinity, slowMs: Infinity, backoffMs: [10, 50] },
    connect: peer => providers.get(peer)!,
    isAdmitted: peer => peer !== 'stranger',
    onLiar: () => undefined,
    onProgress: () => undefined
  })
  download.callers.add({ providers: () => [...providers.keys()], signal: new AbortController().signal })
  onTestFinished(() => download.stop())
  return {
    add,
    download,
    base: await store.put(...programOf('old')),
    run: () => download.run().then(() => store.has(bundle))
  }
}

it('fetches from a member while a stranger claims all chunks', async () => {
  const { add, run } = await createDownload()
  const answer = Promise.withResolvers<undefined>()
  const stranger = add('stranger', {
    fetchPiece: () => {
      add('member')
      return answer.promise
    },
    close: () => {
      Object.assign(stranger, { isOpen: false })
      answer.resolve(undefined)
    }
  })
  expect(await run()).toBe(true)
})

it('says that its only provider has sent wrong bytes, and when it asks again', async () => {
  const { add, download, run } = await createDownload()
  add('damaged', { fetchManifest: async () => programOf('other')[0] })
  run().catch(() => undefined)
  await expect
    .poll(() => download.progress().reason)
    .toMatch(/has sent bytes that do not belong to it, and is asked again after 10 min/)
})

it('continues after a slow delta, for which another request to the same peer has waited', async () => {
  const { add, base, run } = await createDownload()
  // The first piece is fast, so two requests follow at once. One gets an ordinary offer, which waits for the other provider's answer.
  const offers: PieceOffer[] = [
    { chunks: [0], bytes: 1, base },
    { chunks: [1], bytes: 1 },
    { chunks: [2], bytes: 1, base }
  ]
  const silence = Promise.withResolvers<undefined>()
  add('other', { requestOffer: () => silence.promise })
  const member = add('member', {
    requestOffer: async (_bundle, wanted) => offers.shift() ?? { chunks: [...wanted], bytes: 1 }
  })
  let piecesCount = 0
  Object.defineProperty(member, 'pieceMs', {
    get: () => (piecesCount === 1 ? 0 : Infinity),
    set: () => {
      if (++piecesCount === 2) silence.resolve(undefined)
    }
  })
  expect(await run()).toBe(true)
})

import { InstarError, manifestBytesMax, parseManifest } from '@instar/core'
import { documentBytesMax, emptyTrust, restoreTrust, trust } from '@instar/signer'
import { bundlesOf } from './bundles-of.js'
import { Carrier, type Carried } from './carrier.js'
import type { CarriedPeer } from './carried-peer.js'
import type { MirrorFetcher } from './mirror-fetcher.js'
import { readRepository } from './read-repository.js'

export interface ImportMirrorInit {
  readonly peer: CarriedPeer
  readonly mirror: MirrorFetcher
  readonly nowMs: number
  readonly withBundles?: boolean
  readonly dryRun?: boolean
  readonly onStep?: (step: string) => void
}

/**
 * Reads a mirror as the TUF standard describes, starting from the newest root document that the peer trusts. Then sends the verified
 * documents to the peer. The peer checks them as if a neighbour had sent them, so an outdated mirror does no harm.
 *
 * @throws InstarError MirrorRefused, Unreachable, Timeout, or an error of the peer
 */
export async function importMirror(init: ImportMirrorInit): Promise<Carried> {
  const { peer, mirror, nowMs } = init
  const trusted = await peer.trustDocuments()
  const state = restoreTrust(peer.network, [...trusted.documents, ...trusted.descriptors])
  const root = state.roots.at(-1)?.bytes ?? (await fetchFirstRoot(mirror, peer.network, nowMs))
  const { metadata, descriptors } = await readRepository({
    mirror,
    root,
    known: state.descriptors,
    onStep: init.onStep
  })
  const carrier = new Carrier(peer, state, nowMs, init.dryRun)
  for (const bytes of [...metadata, ...descriptors]) await carrier.carry(bytes)
  await carrier.end()
  if (init.withBundles === true) {
    for (const id of bundlesOf(descriptors).keys()) {
      init.onStep?.(`bundle ${id.slice(0, 16)}`)
      await carryBundle(mirror, carrier, id)
    }
  }
  return carrier.carried
}

/** Fetches the first root document for a peer that has none. Every peer knows the network id, which is the hash of this document. */
async function fetchFirstRoot(mirror: MirrorFetcher, network: string, nowMs: number): Promise<Uint8Array> {
  const bytes = await mirror.fetch('metadata', ['1.root.json'], documentBytesMax.root)
  const verdict = bytes && trust(emptyTrust(network), bytes, nowMs).verdict
  if (bytes !== undefined && verdict?.verdict === 'accept') return bytes
  const flaw = verdict === undefined ? 'it has no 1.root.json' : `its first root document belongs to another network`
  throw new InstarError('MirrorRefused', `The mirror does not belong to network ${network.slice(0, 16)}…: ${flaw}.`)
}

async function carryBundle(mirror: MirrorFetcher, carrier: Carrier, id: string): Promise<void> {
  if (await carrier.hasBundle(id)) return
  const bytes = await mirror.fetch('bundles', [id, 'manifest.json'], manifestBytesMax)
  if (bytes === undefined) {
    carrier.missingBundle(id)
    return
  }
  const manifest = parseManifest(bytes, id)
  if (manifest.verdict !== 'accept') throw refused(id, manifest.detail)
  const missing = await carrier.beginBundle(id, bytes)
  for (const { path, bytes: bytesMax } of manifest.value.files) {
    if (!missing.has(path)) continue
    const carry = (parts: AsyncIterable<Uint8Array>) => carrier.carryFile(id, path, parts).then(() => true)
    const isCarried = await mirror.stream('bundles', [id, 'files', ...path.split('/')], bytesMax, carry)
    if (isCarried === undefined) throw refused(id, `${path} is missing`)
  }
  await carrier.endBundle(id)
}

function refused(id: string, flaw: string): InstarError {
  return new InstarError('MirrorRefused', `The bundle ${id} of the mirror was refused: ${flaw}.`)
}

import { InstarError } from '@instar/core'
import { restoreTrust } from '@instar/signer'
import type { CarriedPeer } from './carried-peer.js'
import { Carrier, type Carried } from './carrier.js'
import { inspectOfflineFile, type OfflineContents } from './offline-inspect.js'
import type { OfflineRecord } from './offline-record.js'
import { readOfflineFile } from './offline-reader.js'

export interface ImportOfflineInit {
  readonly peer: CarriedPeer
  readonly file: string
  readonly nowMs: number
  readonly dryRun?: boolean
  readonly onStep?: (step: string) => void
}

/**
 * Imports an offline file into a peer, which verifies the data as if a neighbour had sent it. The whole file is checked first. An
 * interrupted import resumes after the last complete bundle file.
 *
 * The order matters:
 *
 * - Trust documents come first, because they can contain a halt (P1).
 * - Descriptors come last, because the peer starts upgrading as soon as it has one. By then the peer has the code, and knows which versions
 *   other peers have committed. It can upgrade through those versions without waiting (§14).
 *
 * @throws InstarError OfflineFileInvalid, WrongNetwork, NotTrusted for a document that can never become valid
 */
export async function importOffline(init: ImportOfflineInit): Promise<Carried & OfflineContents> {
  const { peer, file, nowMs, onStep } = init
  onStep?.('checking the file')
  const contents = await inspectOfflineFile(file)
  if (contents.index.network !== peer.network) {
    throw new InstarError(
      'WrongNetwork',
      `${file} is for network ${contents.index.network.slice(0, 16)}…, but the peer is in network ${peer.network.slice(0, 16)}…: use a file that was exported in the network of the peer.`
    )
  }
  const trusted = await peer.trustDocuments()
  const state = restoreTrust(peer.network, [...trusted.documents, ...trusted.descriptors])
  const carrier = new Carrier(peer, state, nowMs, init.dryRun)
  const source = readOfflineFile(file)
  try {
    await carryAll(carrier, new Records(source), onStep)
  } finally {
    await source.return(undefined)
  }
  await carryVersions(carrier, file, Math.max(0, nowMs - Date.parse(contents.index.made)))
  return { ...contents, ...carrier.carried }
}

async function carryAll(carrier: Carrier, records: Records, onStep: ImportOfflineInit['onStep']): Promise<void> {
  let missing: ReadonlySet<string> = new Set()
  let open: string | undefined
  const endBundle = async () => {
    if (open !== undefined) await carrier.endBundle(open)
    open = undefined
  }
  for (let record = await records.next(); record !== undefined; record = await records.next()) {
    const { header, body } = record
    if (header.kind === 'document') await carrier.carry(body)
    if (header.kind === 'manifest') {
      await carrier.end()
      await endBundle()
      onStep?.(`bundle ${header.bundle.slice(0, 16)}`)
      const isThere = await carrier.hasBundle(header.bundle)
      open = isThere ? undefined : header.bundle
      missing = isThere ? new Set() : await carrier.beginBundle(header.bundle, body)
    }
    if (header.kind === 'chunk' && header.chunk === 0 && missing.has(header.path)) {
      await carrier.carryFile(header.bundle, header.path, records.file(record))
    }
  }
  await carrier.end()
  await endBundle()
}

/**
 * Imports announcements and descriptors.
 *
 * @param sinceMs - the age of the offline file. It is added to the age that each announcement had when the file was written.
 */
async function carryVersions(carrier: Carrier, file: string, sinceMs: number): Promise<void> {
  for await (const { header, body } of readOfflineFile(file)) {
    if (header.kind === 'announcement')
      await carrier.carryAnnouncement({ envelope: body, ageMs: header.ageMs + sinceMs })
    if (header.kind === 'descriptor') {
      await carrier.endAnnouncements()
      await carrier.carry(body)
    }
    if (header.kind === 'manifest') break
  }
  await carrier.endAnnouncements()
  await carrier.end()
}

/**
 * Reads records in order, and exposes the chunks of each file as a stream. If the consumer stops reading, the main loop skips the remaining
 * chunks.
 */
class Records {
  readonly #source: AsyncGenerator<OfflineRecord>
  #ahead: OfflineRecord | undefined

  constructor(source: AsyncGenerator<OfflineRecord>) {
    this.#source = source
  }

  async next(): Promise<OfflineRecord | undefined> {
    const ahead = this.#ahead
    this.#ahead = undefined
    if (ahead !== undefined) return ahead
    const next = await this.#source.next()
    return next.done === true ? undefined : next.value
  }

  async *file(first: OfflineRecord): AsyncGenerator<Uint8Array> {
    yield first.body
    const { header } = first
    if (header.kind !== 'chunk') return
    for (let record = await this.next(); record !== undefined; record = await this.next()) {
      if (record.header.kind !== 'chunk' || record.header.path !== header.path) {
        this.#ahead = record
        return
      }
      yield record.body
    }
  }
}

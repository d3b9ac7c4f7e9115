import { parseManifest, type Manifest } from '@instar/core'
import { chunksOf, sha256, type ChunkRef } from '@instar/network/store'
import { carriedAnnouncementsMax } from '../operator/control/carried-announcements.js'
import { offlineFileInvalid, type OfflineIndex } from './offline-record.js'
import { readOfflineFile } from './offline-reader.js'

/** The contents of an offline file. Their signatures are not verified yet. */
export interface OfflineContents {
  readonly index: OfflineIndex
  readonly documents: number
  readonly descriptors: number
  readonly announcements: number
  readonly bytes: number
}

/**
 * Checks a whole offline file before it is used. The file must be complete, with its records in the right order. Every bundle and every
 * chunk must match its hash. The peer verifies the signatures later.
 *
 * @throws InstarError OfflineFileInvalid
 */
export async function inspectOfflineFile(path: string): Promise<OfflineContents> {
  let index: OfflineIndex | undefined
  let bundle: OpenBundle | undefined
  const counts = { document: 0, descriptor: 0, announcement: 0, bytes: 0 }
  const finish = () => {
    if (bundle !== undefined && bundle.left.length > 0)
      throw offlineFileInvalid(path, `bundle ${bundle.id} is incomplete`)
  }
  for await (const { header, body } of readOfflineFile(path)) {
    counts.bytes += body.byteLength
    if ((header.kind === 'index') === (index !== undefined))
      throw offlineFileInvalid(path, 'it does not begin with exactly one index')
    if (header.kind === 'index') index = header
    if (header.kind === 'document' || header.kind === 'descriptor' || header.kind === 'announcement') {
      if (bundle !== undefined) throw offlineFileInvalid(path, 'it has a document after a bundle')
      counts[header.kind]++
      if (counts.announcement > carriedAnnouncementsMax)
        throw offlineFileInvalid(path, `it has more than ${carriedAnnouncementsMax} announcements`)
    }
    if (header.kind === 'manifest') {
      finish()
      const manifest = parseManifest(body, header.bundle)
      if (manifest.verdict !== 'accept') throw offlineFileInvalid(path, `bundle ${header.bundle}: ${manifest.detail}`)
      bundle = openBundle(header.bundle, manifest.value)
    }
    if (header.kind === 'chunk') {
      // Each record's path must match the manifest. The manifest parser rejects paths that escape the bundle folder, so no file is written
      // outside it.
      const expected = bundle?.left.pop()
      const isExpected =
        bundle?.id === header.bundle && expected?.path === header.path && expected.chunk === header.chunk
      if (expected === undefined || !isExpected) {
        throw offlineFileInvalid(path, `a chunk of ${JSON.stringify(header.path)} is not expected at its place`)
      }
      if (body.byteLength !== expected.bytes || sha256(body) !== expected.sha256) {
        throw offlineFileInvalid(path, `chunk ${header.chunk} of ${header.path} does not match its manifest`)
      }
    }
  }
  finish()
  if (index === undefined) throw offlineFileInvalid(path, 'it does not begin with exactly one index')
  const { document: documents, descriptor: descriptors, announcement: announcements, bytes } = counts
  return { index, documents, descriptors, announcements, bytes }
}

interface OpenBundle {
  readonly id: string
  /** The chunks that are still expected, in reverse order. */
  readonly left: ChunkRef[]
}

function openBundle(id: string, manifest: Manifest): OpenBundle {
  return { id, left: manifest.files.flatMap(chunksOf).reverse() }
}

// Only a peer that serves an asset loads this module and its libraries.

import { hash } from 'node:crypto'
import { mkdir, readFile } from 'node:fs/promises'
import { extname, join } from 'node:path'
import { promisify } from 'node:util'
import { gzip } from 'node:zlib'
import { assetFolder } from '@instar/formats'
import { replaceFileAtomically } from '@instar/disk'
import { contentType } from 'mime-types'
import pLimit from 'p-limit'
import send from 'send'
import type { AdmittedHttpExchange } from './exchange.js'

/** One static file of a release's web page. */
export interface Asset {
  readonly path: string
  readonly sha256: string
  /** The folder of the stored bundle. */
  readonly bundleFolder: string
  /** Runs if the stored file is missing or has changed. */
  readonly onDamaged: () => void
}

/** The folder for compressed copies. It lies inside the bundle's folder, so that the copies are deleted together with the bundle. */
const gzipFolder = 'gzip'
const compressibleType = /^text\/|\b(json|xml|javascript|wasm|ttf|otf)\b/
const compressedBytesMin = 1024
const acceptsGzip = /(^|,)\s*gzip\s*(,|$|;\s*q=(1|0\.0*[1-9]))/i

/** For each asset that this process has verified: whether it has a compressed copy. */
const prepared = new WeakMap<Asset, Promise<boolean>>()
/** Assets are verified and compressed sequentially, so that only one file is in memory at a time. */
const serialize = pLimit(1)

/**
 * Sends a file, and handles conditional requests and ranges. Resolves when the response has ended.
 *
 * @param isPinned whether the URL is immutable, so that it always returns this content
 */
export async function sendAsset(exchange: AdmittedHttpExchange, asset: Asset, isPinned: boolean): Promise<undefined> {
  const { headers } = exchange.head
  const type = contentType(extname(asset.path)) || 'application/octet-stream'
  try {
    const preparing = prepared.get(asset) ?? serialize(() => verifyAndCompress(asset, type))
    prepared.set(asset, preparing)
    const isCompressed =
      (await preparing) && headers.range === undefined && acceptsGzip.test(headers['accept-encoding'] ?? '')
    await sendFile(
      exchange,
      isCompressed ? join(asset.bundleFolder, gzipFolder) : uncompressedFolder(asset),
      asset.sha256,
      {
        'content-type': type,
        'x-content-type-options': 'nosniff',
        etag: `"${asset.sha256.slice(0, 32)}${isCompressed ? '-gzip' : ''}"`,
        'cache-control': `${exchange.isPublic ? 'public' : 'private'}, ${isPinned ? 'max-age=31536000, immutable' : 'no-cache'}`,
        vary: 'Accept-Encoding',
        ...(isCompressed && { 'content-encoding': 'gzip' })
      }
    )
  } catch (thrown) {
    prepared.delete(asset)
    asset.onDamaged()
    throw thrown
  }
}

function uncompressedFolder({ bundleFolder }: Asset): string {
  return join(bundleFolder, 'files', assetFolder)
}

/**
 * Verifies a file's hash, because browsers would cache a damaged file for a year. Then writes a compressed copy if that is useful. Returns
 * whether a compressed copy was written.
 */
async function verifyAndCompress(asset: Asset, type: string): Promise<boolean> {
  const bytes = await readFile(join(uncompressedFolder(asset), asset.sha256))
  if (hash('sha256', bytes) !== asset.sha256) throw new Error(`the asset ${asset.path} is damaged on disk`)
  if (bytes.byteLength < compressedBytesMin || !compressibleType.test(type)) return false
  const folder = join(asset.bundleFolder, gzipFolder)
  try {
    // Ignore errors, because the folder usually exists already. Do not use a recursive `mkdir` instead: it could recreate the folder of a
    // bundle that was just removed.
    await mkdir(folder, 0o700).catch(() => undefined)
    await replaceFileAtomically(join(folder, asset.sha256), await promisify(gzip)(bytes), 0o600)
    return true
  } catch {
    // If the copy cannot be written, such as on a full disk, the peer sends the uncompressed file.
    return false
  }
}

function sendFile(
  exchange: AdmittedHttpExchange,
  root: string,
  name: string,
  headers: Record<string, string>
): Promise<void> {
  const { request, response } = exchange
  if (exchange.aborted) return Promise.resolve()
  exchange.setHeaders(Object.entries(headers).flat(), headers['cache-control']?.endsWith('no-cache') === true)
  return new Promise((resolve, reject) => {
    response.once('close', resolve)
    send(request, `/${name}`, { root, lastModified: false })
      .on('error', (error: Error & { readonly status: number }) => {
        if (response.headersSent) return reject(error)
        for (const each of Object.keys(headers)) response.removeHeader(each)
        if (error.status !== 412 && error.status !== 416) return reject(error)
        exchange.reply({ status: error.status, headers: [], body: new Uint8Array() })
      })
      .pipe(response)
  })
}

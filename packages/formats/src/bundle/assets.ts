import * as z from 'zod'
import { parseBoundedJson } from '../codec/json.js'
import { hexDigestSchema } from '../descriptor/fields.js'
import { accept, reject, type Verdict } from '../verdict.js'

/** The size limit for all assets (static web files) of a class together. A peer verifies the assets whenever it starts a host process. */
export const assetBytesMax = 64 * 1024 * 1024
/** The maximum number of assets of a class. */
export const assetFilesMax = 5000
/** The path of the {@link AssetIndex} in a bundle. */
export const assetIndexPath = 'assets.json'
/**
 * The folder of a bundle that holds the assets. Each file is named by its hash, because the file names in a bundle of modules must be valid
 * on every file system.
 */
export const assetFolder = 'assets'
/** The prefix of a pinned URL, `/_instar/<id>/<path>`. Such a URL refers to an asset of one specific release. */
export const pinnedAssetUrlPrefix = '/_instar/'

const assetIndexSchema = z.object({
  /**
   * The `<id>` in the pinned URLs of these assets, `/_instar/<id>/<path>`. Releases with equal assets share the id, so browsers keep their
   * cached copies.
   */
  id: z.string().regex(/^[0-9a-f]{20}$/),
  /** The author's asset folder, relative to the module. A reviewer needs it to reproduce the build without running the code. */
  source: z.string(),
  /** The assets. Each `path` is the URL path of an asset, without percent-encoding. */
  files: z.array(z.object({ path: z.string().regex(/^(\/[^/\\\p{Cc}\p{Cs}]+)+$/u), sha256: hexDigestSchema }))
})

/** The list of a class's assets. */
export type AssetIndex = Readonly<z.infer<typeof assetIndexSchema>>

/** Reads the index of a bundle's assets. Never throws. */
export function parseAssetIndex(bytes: Uint8Array): Verdict<AssetIndex> {
  const json = parseBoundedJson(bytes, { bytesMax: 1024 * assetFilesMax, depthMax: 4, itemsMax: 8 * assetFilesMax })
  if (json.verdict !== 'accept') return json
  const { data } = assetIndexSchema.safeParse(json.value)
  return data === undefined ? reject('NotAManifest', 'the index of the assets is not valid') : accept(data)
}

/** Converts the path of an asset to the path of a URL. */
export function toUrlPath(path: string): string {
  return encodeURI(path).replace(/[?#]/g, encodeURIComponent)
}

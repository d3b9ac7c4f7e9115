import { bundlePathLengthMax, InstarError, manifestBytesMax, maybeParseJson } from '@instar/core'
import * as z from 'zod'

/** The first line of an offline file. It contains the number of the file format (§16). */
export const offlineMagic = Buffer.from('instar-offline 3\n')

export const headerBytesMax = 256 * 1024
/** The maximum size of a record body. The largest bodies are manifests. */
export const bodyBytesMax = manifestBytesMax

const digest = z.string().regex(/^[0-9a-f]{64}$/)
const headerSchema = z.discriminatedUnion('kind', [
  z.strictObject({
    kind: z.literal('index'),
    network: digest,
    /** The range of versions whose descriptors and bundles are in the file. Trust documents are always complete. */
    from: z.int().min(1),
    to: z.int().min(0),
    made: z.iso.datetime(),
    bundles: z.array(digest).max(2000)
  }),
  z.strictObject({ kind: z.literal('document') }),
  /** The age of the announcement when the file was written, by the clock of the exporting peer (§13). */
  z.strictObject({ kind: z.literal('announcement'), ageMs: z.int().min(0) }),
  z.strictObject({ kind: z.literal('descriptor') }),
  z.strictObject({ kind: z.literal('manifest'), bundle: digest }),
  z.strictObject({
    kind: z.literal('chunk'),
    bundle: digest,
    path: z.string().max(bundlePathLengthMax),
    chunk: z.int().min(0)
  }),
  z.strictObject({ kind: z.literal('end'), records: z.int().min(1), sha256: digest })
])

/** The header of a record. `kind` says what the body contains. */
export type OfflineHeader = Readonly<z.infer<typeof headerSchema>>
export type OfflineIndex = Extract<OfflineHeader, { kind: 'index' }>

/** One record of an offline file: `u32 length of the header | u32 length of the body | header as JSON | body`. */
export interface OfflineRecord {
  readonly header: OfflineHeader
  readonly body: Uint8Array
}

export function encodeOfflineRecord(header: OfflineHeader, body: Uint8Array = new Uint8Array()): Uint8Array {
  const json = Buffer.from(JSON.stringify(header))
  const lengths = Buffer.alloc(8)
  lengths.writeUInt32BE(json.byteLength, 0)
  lengths.writeUInt32BE(body.byteLength, 4)
  return Buffer.concat([lengths, json, body])
}

export function parseOfflineHeader(bytes: Uint8Array): OfflineHeader | undefined {
  return headerSchema.safeParse(maybeParseJson(Buffer.from(bytes).toString('utf8'))).data
}

export function offlineFileInvalid(path: string, flaw: string): InstarError {
  return new InstarError(
    'OfflineFileInvalid',
    `${path} cannot be used: ${flaw}. Copy the file again, or export it again.`,
    {
      detail: { path }
    }
  )
}

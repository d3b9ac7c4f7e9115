import { TargetFile, Targets } from '@tufjs/models'
import * as z from 'zod'
import {
  asPositiveInteger,
  asSha256Hex,
  encodeCanonicalJson,
  isJsonObject,
  jsonField,
  nativeSha256Hex,
  type JsonObject
} from './canonical-json.js'
import { assertModelMatchesBody } from './document.js'

export interface TargetEntry {
  readonly hash: string
  readonly byteLength: number
}

type ModelJson = Parameters<typeof Targets.fromJSON>[0]

/**
 * Reads a document's `targets` table. The TUF library takes quadratic time on large tables, so the library is given the document without
 * the entries. `readTargetEntry` then validates each entry separately.
 *
 * @throws TypeError if there is no table
 */
export function readTargetTable(signed: JsonObject): readonly (readonly [path: string, entry: JsonObject])[] {
  const targets = jsonField(signed, 'targets')
  if (!isJsonObject(targets)) throw new TypeError('no targets')
  const frame = { ...signed, targets: {} } as ModelJson
  assertModelMatchesBody(Targets.fromJSON(frame).toJSON(), frame)
  return Object.entries(targets).map(([path, entry]) => {
    if (!isJsonObject(entry)) throw new TypeError(`target ${path} is not an object`)
    return [path, entry] as const
  })
}

/** Reads one entry of the table `targets`. @throws TypeError if it is malformed */
export function readTargetEntry(path: string, entry: JsonObject): TargetEntry {
  assertModelMatchesBody(TargetFile.fromJSON(path, entry as ModelJson).toJSON(), entry)
  const hashes = jsonField(entry, 'hashes')
  const hash =
    isJsonObject(hashes) && Object.keys(hashes).length === 1 ? asSha256Hex(jsonField(hashes, 'sha256')) : undefined
  // Require exactly one hash. If an entry had several, two readers that support different hash algorithms could accept different files for
  // that entry.
  if (hash === undefined) throw new TypeError(`target ${path} does not have exactly one sha-256`)
  const byteLength = asPositiveInteger(jsonField(entry, 'length'))
  if (byteLength === undefined) throw new TypeError(`target ${path} has no length`)
  return { hash, byteLength }
}

/**
 * Returns the version number at the end of a path.
 *
 * @throws TypeError if the number is missing or not canonical (such as `01`)
 */
export function readVersionFromTargetPath(path: string, prefix: string): number {
  const version = Number(path.slice(prefix.length))
  if (!Number.isSafeInteger(version) || version < 1 || version > versionMax || `${prefix}${version}` !== path) {
    throw new TypeError(`target ${path} does not name a version`)
  }
  return version
}

const versionMax = 1_000_000

/**
 * Reads the values of a halt or admission document, by path. In TUF, each value is a separate file. Instar also embeds the value in the
 * `custom` field of the file's entry, so no download is needed.
 *
 * @throws TypeError if the body is malformed
 */
export function readEmbeddedTargetValues(signed: JsonObject): ReadonlyMap<string, JsonObject> {
  if (jsonField(signed, 'delegations') !== undefined) throw new TypeError('a delegated role does not delegate')
  return new Map(readTargetTable(signed).map(([path, entry]) => [path, readValue(path, entry)]))
}

function readValue(path: string, entry: JsonObject): JsonObject {
  const { hash, byteLength } = readTargetEntry(path, entry)
  const value = jsonField(entry, 'custom')
  if (Object.keys(entry).length !== 3 || value === undefined) throw new TypeError(`target ${path} has no value`)
  const bytes = encodeCanonicalJson(value)
  if (bytes.byteLength !== byteLength || nativeSha256Hex(bytes) !== hash) {
    throw new TypeError(`target ${path} has another hash or length than its value`)
  }
  return value as JsonObject
}

/** Parses one value of a halt or admission document. @throws TypeError that names the path but does not quote the value */
export function parseTargetValue<T>(schema: z.ZodType<T>, path: string, value: JsonObject): T {
  const parsed = schema.safeParse(value)
  if (parsed.success) return parsed.data
  throw new TypeError(`target ${path}: ${z.prettifyError(parsed.error).replace(/\n/g, ' ').slice(0, 200)}`)
}

export const sha256HexSchema = z.string().regex(/^[0-9a-f]{64}$/)

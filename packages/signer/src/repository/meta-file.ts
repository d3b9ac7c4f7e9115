import { createHash } from 'node:crypto'
import { accept, reject, type Json, type Verdict } from '@instar/core'
import { field, isObject, positiveInteger, type JsonObject } from '../metadata/canonical.js'

/** The length and hashes of a file, if the metadata state them. */
export interface FileFacts {
  readonly byteLength: number | undefined
  /** The file's hashes, by algorithm. Unsupported algorithms are omitted. Undefined if the metadata list no hashes. */
  readonly hashes: ReadonlyMap<HashAlgorithm, string> | undefined
}

/** A reference to another metadata file: from a timestamp to the snapshot, or from a snapshot to a targets file. */
export interface MetaFile extends FileFacts {
  readonly version: number
}

const hashForms = { sha256: /^[0-9a-f]{64}$/, sha512: /^[0-9a-f]{128}$/ } as const
type HashAlgorithm = keyof typeof hashForms

/** Reads the entry for the file `name`. @throws TypeError if it is malformed */
export function readMetaFile(name: string, json: Json | undefined): MetaFile {
  if (!isObject(json)) throw new TypeError(`there is no entry for ${name}`)
  const version = positiveInteger(field(json, 'version'))
  if (version === undefined) throw new TypeError(`${name} has no version`)
  return { version, ...readFileFacts(name, json) }
}

/** Reads the length and hashes of the file `name`. @throws TypeError if they are malformed */
export function readFileFacts(name: string, json: JsonObject): FileFacts {
  const byteLength = field(json, 'length')
  if (
    byteLength !== undefined &&
    !(typeof byteLength === 'number' && Number.isSafeInteger(byteLength) && byteLength >= 0)
  ) {
    throw new TypeError(`the length of ${name} is not a number of bytes`)
  }
  const table = field(json, 'hashes')
  return { byteLength, hashes: table === undefined ? undefined : readHashes(name, table) }
}

function readHashes(name: string, table: Json): ReadonlyMap<HashAlgorithm, string> {
  if (!isObject(table)) throw new TypeError(`the hashes of ${name} are not a table`)
  const hashes = new Map<HashAlgorithm, string>()
  for (const [algorithm, form] of Object.entries(hashForms) as [HashAlgorithm, RegExp][]) {
    const hash = field(table, algorithm)
    if (hash === undefined) continue
    if (typeof hash !== 'string' || !form.test(hash)) throw new TypeError(`the ${algorithm} of ${name} is malformed`)
    hashes.set(algorithm, hash)
  }
  return hashes
}

/** Checks the length of a file and all hashes with supported algorithms. */
export function matchFile({ byteLength, hashes }: FileFacts, bytes: Uint8Array): Verdict<true> {
  if (byteLength !== undefined && bytes.byteLength !== byteLength) {
    return reject('WrongLength', `it has ${bytes.byteLength} bytes instead of ${byteLength}`)
  }
  if (hashes === undefined) return accept(true)
  if (hashes.size === 0) return reject('UnknownHash', 'none of its hashes is of a known algorithm')
  for (const [algorithm, hash] of hashes) {
    if (createHash(algorithm).update(bytes).digest('hex') !== hash) {
      return reject('WrongHash', `its ${algorithm} is not ${hash.slice(0, 8)}…`)
    }
  }
  return accept(true)
}

import { InstarError } from '@instar/formats'
import * as z from 'zod'
import { metadataRoles, type MetadataRole } from '../metadata/document.js'
import { readKeyJson, toKeyJson, type PublicKey } from '../metadata/public-key.js'

/** A public key and the role that it was created for. The owner sends both to the people who add keys to the trust documents. */
export interface ExportedKey {
  readonly role: MetadataRole
  readonly key: PublicKey
}

const schema = z.strictObject({
  format: z.literal(1),
  role: z.enum(metadataRoles),
  keyId: z.string(),
  keytype: z.string(),
  scheme: z.string(),
  keyval: z.strictObject({ public: z.string() })
})

const charactersMax = 4096

/** Encodes a public key as one line of JSON, with its id and role. The line is not secret. */
export function encodeExportedKey({ role, key }: ExportedKey): string {
  return JSON.stringify({ format: 1, role, keyId: key.keyId, ...toKeyJson(key) })
}

/** Reads an exported public key. @throws InstarError BadInput if the text is not exactly one exported key */
export function parseExportedKey(text: string): ExportedKey {
  try {
    if (text.length > charactersMax) throw new TypeError('too long')
    const { format: _, role, keyId, ...json } = schema.parse(JSON.parse(text))
    const key = readKeyJson(keyId, json)
    if (key === undefined) throw new TypeError('unknown algorithm')
    return { role, key }
  } catch (cause) {
    throw new InstarError(
      'BadInput',
      'This is not an exported public key, or it was changed on the way: ask for the line that `instar keys export` prints.',
      { cause }
    )
  }
}

// The node's key, and the signatures of its posts. A signed post is the author's public key, the signature, and the signed bytes.

import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { generateKeyPair, privateKeyFromRaw, publicKeyFromRaw } from '@libp2p/crypto/keys'
import { dataFolder } from './settings.ts'

const [keyBytes, headerBytes, postBytesMax] = [32, 96, 4096]
const keyFile = join(dataFolder, 'key')
if (!existsSync(keyFile)) writeFileSync(keyFile, (await generateKeyPair('Ed25519')).raw, { mode: 0o600 })

export const privateKey = privateKeyFromRaw(readFileSync(keyFile))

export async function sign(bytes: Uint8Array): Promise<Uint8Array> {
  return Buffer.concat([privateKey.publicKey.raw, await privateKey.sign(bytes), bytes])
}

/** Returns the signed bytes, or false if the post is too large or its signature is wrong. */
export async function verify(post: Uint8Array): Promise<Uint8Array | false> {
  if (post.length < headerBytes || post.length > postBytesMax) return false
  const [author, signed] = [publicKeyFromRaw(post.subarray(0, keyBytes)), post.subarray(headerBytes)]
  return (await author.verify(signed, post.subarray(keyBytes, headerBytes))) && signed
}

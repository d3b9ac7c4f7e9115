// Only members may download code. An author who releases from a build server needs the previous version's code, but the server's temporary
// peer should not become a member. So the temporary peer presents an author pass instead: the peer's id, signed with one of the authors'
// keys (a targets key).

import type { Signer } from '../keys/signer.js'
import { isValidSignature } from '../metadata/public-key.js'
import { findAuthorizedKey } from '../trust/trust-queries.js'
import type { TrustState } from '../trust/state.js'

/** Signs a pass that lets one peer download code without being a member. @throws InstarError KeyLocked, SignerFailed */
export async function createAuthorPass(signer: Signer, network: string, peer: string): Promise<string> {
  return `${signer.key.keyId} ${Buffer.from(await signer.sign(encodePassStatement(network, peer))).toString('hex')}`
}

/**
 * Whether one of the current targets keys (the authors' keys) has signed this pass, which lets the given peer download code without being a
 * member.
 */
export function isValidAuthorPass(trusted: TrustState, peer: string, pass: string): boolean {
  const [keyId = '', signature = ''] = pass.split(' ')
  const key = findAuthorizedKey(trusted, 'targets', keyId)
  return key !== undefined && isValidSignature(key, encodePassStatement(trusted.network, peer), signature)
}

/**
 * Returns the bytes that an author signs to create a pass (a permission to download code). The bytes are not JSON, so the signature cannot
 * be reused for a trust document.
 */
function encodePassStatement(network: string, peer: string): Uint8Array {
  return Buffer.from(`instar-author-pass 1 ${network} ${peer}`)
}

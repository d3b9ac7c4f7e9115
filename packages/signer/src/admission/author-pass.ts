// Only members may download code. But an author who releases from a build server needs the previous code, and should leave no member
// behind. So that server's short-lived peer shows a pass: its peer id, signed with a targets key.

import type { Signer } from '../keys/signer.js'
import { verifies } from '../metadata/public-key.js'
import { keyOf } from '../trust/reading.js'
import type { TrustState } from '../trust/state.js'

/** Signs a pass for one peer. @throws InstarError KeyLocked, SignerFailed */
export async function createAuthorPass(signer: Signer, network: string, peer: string): Promise<string> {
  return `${signer.key.keyId} ${Buffer.from(await signer.sign(statement(network, peer))).toString('hex')}`
}

/** Whether a current targets key has signed this pass for this peer. */
export function isAuthorPass(trusted: TrustState, peer: string, pass: string): boolean {
  const [keyId = '', signature = ''] = pass.split(' ')
  const key = keyOf(trusted, 'targets', keyId)
  return key !== undefined && verifies(key, statement(trusted.network, peer), signature)
}

/** The statement is not JSON, so its signature can never pass as that of a trust document. */
function statement(network: string, peer: string): Uint8Array {
  return Buffer.from(`instar-author-pass 1 ${network} ${peer}`)
}

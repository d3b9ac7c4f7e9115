import type { Token } from '@instar/core'
import { AdmissionChecker } from '@instar/network'
import { createTokenSecret, deriveTokenPublicKey } from '@instar/rpc/token'
import { restoreTrustState, type AdmissionChange } from '@instar/signer'
import { makeNetwork } from '../../network/test/authors.js'
import { CallerAuthenticator } from '../src/access/access.js'

/** Creates the access control of a peer in a new network. It uses admission documents with real signatures, and a clock that the test can advance. */
export async function createAccess(isPublic = false) {
  const network = await makeNetwork()
  const documents = [...network.documents]
  let trusted = restoreTrustState(network.network, documents)
  const clock = { aheadMs: 0 }
  const checker = new AdmissionChecker(() => trusted)
  const access = new CallerAuthenticator({
    trusted: () => trusted,
    verifyAdmission: announcer => checker.evaluateAdmission(announcer),
    isPublic,
    wallMs: () => Date.now() + clock.aheadMs
  })
  async function change(next: AdmissionChange): Promise<void> {
    documents.push(await network.admission(next))
    trusted = restoreTrustState(network.network, documents)
  }
  const tokens = {
    /** Creates a token that is valid for an hour, and returns its secret. */
    async create(terms: Omit<Token, 'key' | 'expires'>) {
      const secret = createTokenSecret()
      const expires = new Date(Date.now() + 3_600_000).toISOString()
      await change({
        tokens: [
          {
            ...(terms.methods === undefined && { scope: 'write' }),
            ...terms,
            key: deriveTokenPublicKey(secret),
            expires
          }
        ]
      })
      return { secret }
    },
    revoke: (name: string) => change({ revokeTokens: [name] })
  }
  return { network, access, clock, change, tokens }
}

import type { Token } from '@instar/formats'
import { AdmissionChecker } from '@instar/network'
import { createTokenSecret, deriveTokenPublicKey } from '@instar/rpc/token'
import { restoreTrustState, type AdmissionChange } from '@instar/signer/internal'
import { vi } from 'vitest'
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
    revoke: (name: string) => change({ revokeTokens: [name] }),
    /** Acts like a restarted peer, which fetches the revocation of a token only once a caller is waiting for it. */
    revokeDuringDowntime(name: string): void {
      const fetched = Promise.withResolvers<unknown>()
      access.holdTokensUntil(fetched.promise)
      const { catchUp } = access
      const spy = vi.spyOn(access, 'catchUp', 'get').mockImplementation(() => {
        spy.mockRestore()
        fetched.resolve(change({ revokeTokens: [name] }))
        return catchUp
      })
    }
  }
  return { network, access, clock, change, tokens }
}

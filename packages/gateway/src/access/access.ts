import { hash } from 'node:crypto'
import type { PeerAdmission } from '@instar/core'
import {
  type CallerIdentity,
  CallError,
  toCallerName,
  toIsoTime,
  type Token,
  tokenSecretPattern
} from '@instar/formats'
import type { AdmissionSubject } from '@instar/network'
import type { RpcHello } from '@instar/rpc'
import { createTokenSecret, deriveTokenPublicKey, isTokenProofValid } from '@instar/rpc/token'
import { effectiveAdmissionRules, latestAdmissionRules, type TrustState } from '@instar/signer/internal'

// Decides who may call this peer, over libp2p and HTTP. A member shows its certificate, and a client shows a token. The admission document
// lists the tokens and the revocations, so every peer comes to the same decision. `scope.ts` decides what a token may call.

export interface CallerAuthenticatorInit {
  /** Returns the current trust state. The result is the same object until a trust document changes. */
  readonly trusted: () => TrustState
  readonly verifyAdmission: (announcer: AdmissionSubject) => PeerAdmission
  /** Whether the operator admits callers that have no credential. */
  readonly isPublic: boolean
  /** Returns the access rule of a private network. The rule returns an error if a member of the given class may not call this peer. */
  readonly memberRule?: () => ((className: string, hello: RpcHello) => CallError | undefined) | undefined
  readonly wallMs: () => number
}

/** A caller that has passed the access check. */
export interface AuthenticatedCaller {
  /** The name under which the host process stores the caller's sessions. Clients that share a token still have different names. */
  readonly caller: string
  readonly kind: CallerIdentity['kind']
  readonly token?: Token
}

interface AccessDecision {
  readonly outcome: AuthenticatedCaller | CallError
  /** The wall clock time at which this decision expires, and the caller must be checked again. */
  readonly untilMs: number
}

/** How long the result of `memberRule` is cached. The time is short, because the result depends on the versions that this peer serves. */
const memberRuleCacheMs = 200
const ownTokenLifetimeMs = 86_400_000

/** Checks the credentials of callers. */
export class CallerAuthenticator {
  readonly #init: CallerAuthenticatorInit
  #tokenIndex:
    | { trusted: TrustState; byKey: Map<string, TokenEntry>; bySecretHash: Map<string, TokenEntry> }
    | undefined
  /** The temporary tokens that this process uses to test its own listeners, indexed by the token's key. */
  readonly #ownTokens = new Map<string, TokenEntry>()
  #catchUp: Promise<void> | undefined

  constructor(init: CallerAuthenticatorInit) {
    this.#init = init
  }

  /**
   * Defined while the peer's trust documents may lack a revocation from its downtime. Wait for this promise before you check a token for a
   * new call.
   */
  get catchUp(): Promise<void> | undefined {
    return this.#catchUp
  }

  /** Makes callers with a token wait until `ended` settles. */
  holdTokensUntil(ended: Promise<unknown>): void {
    const release = (): void => (this.#catchUp = undefined)
    this.#catchUp = ended.then(release, release)
  }

  /**
   * Returns a function that checks access for every call on one RPC channel. The function verifies a credential once and caches the result.
   * It checks again only if the caller's `RpcHello` message or the trust documents have changed, the credential has expired, or the clock
   * was set back.
   *
   * @param peer the authenticated id of the other end
   */
  createChannelGuard(peer: string): (hello: RpcHello) => AuthenticatedCaller | CallError {
    let last:
      | (AccessDecision & { readonly hello: RpcHello; readonly trusted: TrustState; readonly fromMs: number })
      | undefined
    return hello => {
      const trusted = this.#init.trusted()
      const nowMs = this.#init.wallMs()
      if (last?.hello !== hello || last.trusted !== trusted || nowMs >= last.untilMs || nowMs < last.fromMs)
        last = { ...this.#decide(peer, hello, nowMs), hello, trusted, fromMs: nowMs }
      return last.outcome
    }
  }

  /** Whether a caller's `Hello` message has a valid token or certificate. This does not check which methods the caller may call. */
  hasCredential(peer: string, { token, certificate, network }: RpcHello): boolean {
    if (token !== undefined)
      return !(this.findTokenByKey(token.key) instanceof CallError) && isTokenProofValid(token, network, peer)
    const admission = this.#init.verifyAdmission({ peer, epoch: Infinity, certificate })
    return admission.by === 'certificate' && this.#init.wallMs() < admission.untilMs
  }

  /** Returns the valid token with this secret, or an error that says why the secret is rejected. */
  findTokenBySecret(secret: string): Token | CallError {
    const { byKey, bySecretHash } = this.#indexTokens()
    const digest = hash('sha256', secret)
    let listed = bySecretHash.get(digest)
    if (listed === undefined && tokenSecretPattern.test(secret)) {
      const key = deriveTokenPublicKey(secret)
      listed = byKey.get(key)
      if (listed !== undefined) bySecretHash.set(digest, listed)
      listed ??= this.#ownTokens.get(key)
    }
    return this.#validateToken(listed)
  }

  /** Returns the valid token with this public key, or an error that says why the key is rejected. */
  findTokenByKey(key: string): Token | CallError {
    return this.#validateToken(this.#indexTokens().byKey.get(key) ?? this.#ownTokens.get(key))
  }

  /** Calls `use` with the secret of a temporary read-only token. The token is valid only at this peer, and only until `use` has finished. */
  async withOwnToken<T>(use: (secret: string) => Promise<T>): Promise<T> {
    const secret = createTokenSecret()
    const key = deriveTokenPublicKey(secret)
    const expiresMs = this.#init.wallMs() + ownTokenLifetimeMs
    this.#ownTokens.set(key, {
      token: { name: 'instar-check', key, expires: toIsoTime(expiresMs), scope: 'read' },
      expiresMs
    })
    return use(secret).finally(() => this.#ownTokens.delete(key))
  }

  /** Returns the tokens that are not revoked, by name. Some may be invalid until they are renewed. */
  unrevokedTokens(): ReadonlyMap<string, Token> {
    return latestAdmissionRules(this.#init.trusted()).tokens
  }

  #decide(peer: string, hello: RpcHello, nowMs: number): AccessDecision {
    const { token: proof, certificate, role, network } = hello
    const lasting = (outcome: AccessDecision['outcome']): AccessDecision => ({ outcome, untilMs: Infinity })
    if (proof !== undefined) {
      const token = this.findTokenByKey(proof.key)
      if (token instanceof CallError) return lasting(token)
      if (!isTokenProofValid(proof, network, peer))
        return lasting(
          this.#createRejection(
            'The proof of the token is not signed for this caller: connect with the secret of the token.'
          )
        )
      return {
        outcome: { ...toAuthenticatedCaller({ kind: 'client', peer, token: token.name }), token },
        untilMs: Date.parse(token.expires)
      }
    }
    // A member that was declared gone is only ignored until its next restart (its next epoch). It has not been revoked, so it may still
    // call. Passing `epoch: Infinity` makes the check accept such a member.
    const admission = this.#init.verifyAdmission({ peer, epoch: Infinity, certificate })
    // Only the expiry is checked, because a certificate is valid as soon as it is signed. Checking its start time would gain nothing, and
    // would make a peer whose clock is behind reject valid members.
    if (admission.by === 'certificate' && nowMs < admission.untilMs) {
      const rule = this.#init.isPublic ? undefined : this.#init.memberRule?.()
      return {
        outcome: rule?.(admission.class, hello) ?? toAuthenticatedCaller({ kind: 'member', peer }),
        untilMs: Math.min(admission.untilMs, rule === undefined ? Infinity : nowMs + memberRuleCacheMs)
      }
    }
    if (this.#init.isPublic) return lasting(toAuthenticatedCaller({ kind: 'client', peer }))
    if (role === 'client')
      return lasting(
        this.#createRejection(
          'Only members and clients with a token may call this peer: ask for a connection string from `instar service token create <name> --ticket`.'
        )
      )
    const reason =
      admission.by === 'nothing' ? admission.reason : `its certificate expired at ${toIsoTime(admission.untilMs)}`
    return lasting(
      this.#createRejection(
        `The calling peer is not admitted (${reason}): \`instar status\` at that peer says what to do.`
      )
    )
  }

  #validateToken(listed: TokenEntry | undefined): Token | CallError {
    if (listed === undefined)
      return this.#createRejection(
        this.#init.trusted().admission === undefined
          ? 'No token is valid, because the admission keys were replaced: their holders must run `instar network renew --role admission`.'
          : 'The token is unknown to this peer, or was revoked: ask for a new one from `instar service token create`.'
      )
    const { token, expiresMs } = listed
    if (this.#init.wallMs() < expiresMs) return token
    return this.#createRejection(
      `The token ${token.name} expired at ${token.expires}: \`instar service token renew ${token.name}\` extends it.`
    )
  }

  /** Creates the error for a rejected caller. A peer that is still joining has no admission document yet, so it returns the retryable `NotYet`. */
  #createRejection(message: string): CallError {
    const { admission, lapsed } = this.#init.trusted()
    return admission === undefined && lapsed.admissions.length === 0
      ? new CallError('NotYet', { message: 'This peer does not know yet who may call it.', retryAfterMs: 200 })
      : new CallError('NotAdmitted', { message })
  }

  #indexTokens() {
    const trusted = this.#init.trusted()
    if (this.#tokenIndex?.trusted !== trusted) {
      const tokens = [...effectiveAdmissionRules(trusted).tokens.values()]
      const byKey = new Map(tokens.map(token => [token.key, { token, expiresMs: Date.parse(token.expires) }]))
      this.#tokenIndex = { trusted, byKey, bySecretHash: new Map() }
    }
    return this.#tokenIndex
  }
}

function toAuthenticatedCaller(identity: CallerIdentity): AuthenticatedCaller {
  return { caller: toCallerName(identity), kind: identity.kind }
}

interface TokenEntry {
  readonly token: Token
  readonly expiresMs: number
}

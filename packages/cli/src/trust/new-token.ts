import { defaultTokenLifetimeMs, InstarError, toIsoTime, tokenNamePattern, type Token } from '@instar/formats'
import { createTokenSecret, deriveTokenPublicKey } from '@instar/node/control'

/** Creates a client token: a new secret, and the entry that the admission document lists for that secret. @throws InstarError BadInput */
export function createToken(
  fields: Omit<Token, 'key' | 'expires'>,
  nowMs: number,
  lifeMs = defaultTokenLifetimeMs
): { token: Token; secret: string } {
  assertTokenName(fields.name)
  const secret = createTokenSecret()
  return { token: withTokenLifetime({ ...fields, key: deriveTokenPublicKey(secret) }, nowMs, lifeMs), secret }
}

/** Returns the token with an expiry of `lifeMs` from now. By default, the token keeps its previous lifetime. */
export function withTokenLifetime(
  { lifeMs: before, ...token }: Omit<Token, 'expires'>,
  nowMs: number,
  lifeMs = before ?? defaultTokenLifetimeMs
): Token {
  if (lifeMs === 0)
    throw new InstarError('BadInput', 'The token would expire immediately: give --expires a longer duration.')
  return { ...token, expires: toIsoTime(nowMs + lifeMs), ...(lifeMs < defaultTokenLifetimeMs && { lifeMs }) }
}

/**
 * Checks that a token name is valid. The error message omits the name, because the user may have typed the secret there by mistake.
 * @throws InstarError BadInput
 */
export function assertTokenName(name: string): void {
  if (!tokenNamePattern.test(name))
    throw new InstarError(
      'BadInput',
      'The name of a token must begin with a letter, and have at most 40 letters, digits, dots, dashes and underscores.'
    )
}

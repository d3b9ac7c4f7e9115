import { InstarError, toIsoTime, tokenLifeMs, tokenNamePattern, type Token } from '@instar/core'
import { createTokenSecret, tokenKeyOf } from '@instar/node/control'

/** Creates a client token: a new secret, and the entry that the admission document lists for that secret. @throws InstarError BadInput */
export function createToken(
  terms: Omit<Token, 'key' | 'expires'>,
  nowMs: number,
  lifeMs = tokenLifeMs
): { token: Token; secret: string } {
  assertTokenName(terms.name)
  const secret = createTokenSecret()
  return { token: withLife({ ...terms, key: tokenKeyOf(secret) }, nowMs, lifeMs), secret }
}

/** Returns the token with an expiry of `lifeMs` from now. By default, the token keeps its previous lifetime. */
export function withLife(
  { lifeMs: before, ...token }: Omit<Token, 'expires'>,
  nowMs: number,
  lifeMs = before ?? tokenLifeMs
): Token {
  if (lifeMs === 0)
    throw new InstarError('BadInput', 'The token would expire immediately: give --expires a longer duration.')
  return { ...token, expires: toIsoTime(nowMs + lifeMs), ...(lifeMs < tokenLifeMs && { lifeMs }) }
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

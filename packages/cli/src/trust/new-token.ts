import { InstarError, toIsoTime, tokenLifeMs, tokenNamePattern, type Token } from '@instar/core'
import { createTokenSecret, tokenKeyOf } from '@instar/node/control'

/** Creates a secret, and the token that the admission document lists for it. @throws InstarError BadInput */
export function createToken(
  terms: Omit<Token, 'key' | 'expires'>,
  nowMs: number,
  lifeMs = tokenLifeMs
): { token: Token; secret: string } {
  assertTokenName(terms.name)
  const secret = createTokenSecret()
  return { token: withLife({ ...terms, key: tokenKeyOf(secret) }, nowMs, lifeMs), secret }
}

/** Makes a token valid for `lifeMs` from now. By default, the token gets the same life as before. */
export function withLife(
  { lifeMs: before, ...token }: Omit<Token, 'expires'>,
  nowMs: number,
  lifeMs = before ?? tokenLifeMs
): Token {
  if (lifeMs === 0)
    throw new InstarError('BadInput', 'The token would expire immediately: give --expires a longer duration.')
  return { ...token, expires: toIsoTime(nowMs + lifeMs), ...(lifeMs < tokenLifeMs && { lifeMs }) }
}

/** Keeps an invalid name out of its error message, because the user may have typed the secret in its place. @throws InstarError BadInput */
export function assertTokenName(name: string): void {
  if (!tokenNamePattern.test(name))
    throw new InstarError(
      'BadInput',
      'The name of a token must begin with a letter, and have at most 40 letters, digits, dots, dashes and underscores.'
    )
}

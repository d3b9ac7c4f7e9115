import { InstarError, toIsoTime, tokenNamePattern, type Token } from '@instar/core'
import { createTokenSecret, tokenKeyOf } from '@instar/node/control'

/** How long a token is valid by default. */
export const tokenLife = '365d'

/** Creates a secret, and the token that the admission document lists for it. @throws InstarError BadInput */
export function createToken(
  terms: Omit<Token, 'key' | 'expires'>,
  expiresMs: number
): { token: Token; secret: string } {
  assertTokenName(terms.name)
  const secret = createTokenSecret()
  return { token: { ...terms, key: tokenKeyOf(secret), expires: toIsoTime(expiresMs) }, secret }
}

/** Keeps an invalid name out of its error message, because the user may have typed the secret in its place. @throws InstarError BadInput */
export function assertTokenName(name: string): void {
  if (!tokenNamePattern.test(name))
    throw new InstarError(
      'BadInput',
      'The name of a token must begin with a letter, and have at most 40 letters, digits, dots, dashes and underscores.'
    )
}

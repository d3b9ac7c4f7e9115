import tokensOf from 'js-tokens'

export interface Token {
  /** The text of the token, or `_` for a minified variable name. */
  readonly text: string
  readonly offset: number
  /** The line of the token. Lines and columns count from 0. */
  readonly line: number
  readonly column: number
}

const reserved = new Set(['do', 'for', 'if', 'in', 'let', 'new', 'try', 'var'])
const givenNameCharactersMax = 4

/**
 * Splits the code of a bundle into tokens, without white space. Variable names become `_`, because changing one line can make the minifier
 * rename variables everywhere.
 */
export function codeTokensOf(code: string): readonly Token[] {
  const tokens: Token[] = []
  let [offset, line, column] = [0, 0, 0]
  let before = ''
  for (const { type, value } of tokensOf(code)) {
    if (type !== 'WhiteSpace' && type !== 'LineTerminatorSequence') {
      const isGiven = type === 'PrivateIdentifier' || (type === 'IdentifierName' && isGivenName(value, before))
      tokens.push({ text: isGiven ? '_' : value, offset, line, column })
      before = value
    }
    offset += value.length
    const lines = value.split('\n')
    line += lines.length - 1
    column = (lines.length === 1 ? column : 0) + (lines.at(-1) ?? '').length
  }
  return tokens
}

function isGivenName(name: string, before: string): boolean {
  const isMember = before === '.' || before === '?.'
  return !isMember && name.length <= givenNameCharactersMax && !reserved.has(name)
}

const tokensBefore = 6
const charactersShown = 100

/** Returns the code around a token, on one line and without control characters. */
export function excerptAt(code: string, tokens: readonly Token[], at: number): string {
  if (at >= tokens.length) return 'nothing more'
  const from = tokens[Math.max(0, at - tokensBefore)]?.offset ?? 0
  return code.slice(from, from + charactersShown).replaceAll(/[\s\p{C}]+/gu, ' ')
}

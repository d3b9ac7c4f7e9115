/** The request headers that only select a variant of a public response, such as its language. Any other header may identify a user. */
const variantHeaders = new Set(['accept-language', 'host', 'x-forwarded-host', 'x-forwarded-proto'])
const varyCharactersMax = 500
const sharedDirective = /^(public|private|s-maxage)\b/i

/**
 * Adds `Vary` and `Cache-Control` to the response of a class, so that no cache gives it to another user. `Vary` alone is not enough,
 * because some CDNs ignore it.
 *
 * @param headers alternating names and values
 * @param read the lower-case names of the request's headers that the class has read
 */
export function withCacheHeaders(headers: readonly string[], read: readonly string[]): string[] {
  const others: string[] = []
  const directives: string[] = []
  let isPrivate = read.some(name => !variantHeaders.has(name))
  for (let at = 0; at < headers.length; at += 2) {
    const [name = '', value = ''] = headers.slice(at, at + 2)
    isPrivate ||= name.toLowerCase() === 'set-cookie'
    if (name.toLowerCase() === 'cache-control') directives.push(...(value.match(/(?:[^\s,"]|"[^"]*")+/g) ?? []))
    else others.push(name, value)
  }
  const names = read.join(', ')
  const vary = names === '' ? [] : ['vary', names.length > varyCharactersMax ? '*' : names]
  if (!isPrivate) return [...headers, ...vary]
  const kept = directives.filter(each => !sharedDirective.test(each))
  return [...others, ...vary, 'cache-control', `private, ${kept.join(', ') || 'no-cache'}`]
}

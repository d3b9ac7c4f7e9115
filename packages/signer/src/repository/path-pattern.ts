import { hashOf } from '../metadata/canonical.js'
import type { Delegation } from './models.js'

/** Whether a role is allowed to sign a target path. */
export function isTrustedWith({ paths, pathHashPrefixes }: Delegation, targetPath: string): boolean {
  if (paths !== undefined) return paths.some(pattern => matchesPattern(pattern, targetPath))
  const hash = hashOf(Buffer.from(targetPath, 'utf8'))
  return pathHashPrefixes?.some(prefix => hash.startsWith(prefix)) === true
}

/**
 * Matches a path pattern. `*` matches any run of characters and `?` matches one character, but neither matches a slash. All other
 * characters match literally and case-sensitively. Other shell syntax is not supported, because a pattern that matches too much would let
 * the role sign too many paths.
 */
function matchesPattern(pattern: string, path: string): boolean {
  const patterns = pattern.split('/')
  const parts = path.split('/')
  return patterns.length === parts.length && patterns.every((each, i) => matchesPart(each, parts[i] ?? ''))
}

/** Matches one part of a path. It backtracks only to the last star, so the cost is at most the product of both lengths. */
function matchesPart(pattern: string, part: string): boolean {
  let at = 0
  let star = -1
  let starAt = 0
  let i = 0
  while (i < part.length) {
    const wanted = pattern[at]
    if (wanted === '*') {
      star = at++
      starAt = i
    } else if (wanted === '?' || (wanted !== undefined && wanted === part[i])) {
      at++
      i++
    } else if (star >= 0) {
      at = star + 1
      i = ++starAt
    } else return false
  }
  while (pattern[at] === '*') at++
  return at === pattern.length
}

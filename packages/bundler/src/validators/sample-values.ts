// Values of simple types, on which two validators are likely to disagree. They need not be valid: the validators decide that.

import { parseLiteral, type ValidatorShape } from '@instar/simulator-runtime/shapes'
import * as fc from 'fast-check'
import { sampleArbitrary } from '@instar/check/sample'

/** One value of each kind. A validator with `coerce`, `catch` or a default accepts values of other types than its own. */
export const assortedValues: readonly unknown[] = ['a', 1, true, null, undefined, '', '1', 0, [], {}, new Date(0)]

/** Lengths above this are not tried, because they would make the comparison slow. */
const stringLengthMax = 100_000
const uuids = ['0', '1', '4', '6', '7', '8'].map(version => `6f0f6a5e-3c8e-${version}d51-9c4f-0d5b8a4c1a01`)
const times = ['12:30', '12:30:45', '12:30:45.1', '12:30:45.123', '12:30:45.123456', '24:00:00', '23:59:60']
const toWords = (text: string): string[] => text.trim().split(/\s+/)

/** The variants of each format, and texts that rules in code often refuse or change. */
const formattedStrings = [
  ...times.flatMap(time => [
    time,
    `${time}Z`,
    ...['Z', '', '+02:00', '+0200'].map(zone => `2026-01-31T${time}${zone}`)
  ]),
  ...uuids,
  ...[8, 21, 24, 26, 27, 32, 40, 64].map(length => '0123456789abcdef'.repeat(4).slice(0, length)),
  ...[' a', 'a ', 'a b', 'a\nb', 'a\0', ' https://example.org ', '2026-01-31 12:30:45', '<script>alert(1)</script>'],
  ...toWords(String.raw`
    A Ab abc a-b a_b a.b a/b ../a /a a\b a'b a"b a%20b é e${'\u0301'} 😀 0 -1 1.5 01 1e3 true false yes no on null {} {"a":1} __proto__
    2026-01-31 2024-02-29 2026-02-30 2026-01 2026-W05 20260131 P1D PT1H30M P1W PT0.5S
    a@example.org A.b+c@Example.co.uk o'b@example.org a..b@example.org a%b@example.org a@localhost a@-b.org é@example.org a@b.c
    https://example.org https://example.org/a?b=c#d http://example.org:8080/ HTTP://EXAMPLE.ORG https://a:b@example.org
    http://localhost http://127.0.0.1 http://[::1] https://é.example http:example.org ftp://example.org/a ws://example.org
    file:///a mailto:a@example.org javascript:alert(1) data:,a example.org example.org. localhost
    00000000-0000-0000-0000-000000000000 ffffffff-ffff-ffff-ffff-ffffffffffff 6F0F6A5E-3C8E-4D51-9C4F-0D5B8A4C1A01
    192.0.2.1 192.0.2.01 192.0.2.0/24 2001:db8::1 ::ffff:192.0.2.1 fe80::1%eth0 2001:db8::/32 00:1a:2b:3c:4d:5e 00-1A-2B-3C-4D-5E
    YQ== YQ YWI_ YWI/ +14155550123 +0123456789 #a1b2c3 1.2.3 1.2.3-a.1 4111111111111111 cjld2cjxh0000qzrmn831i7rn c-A_b.cdefgh
    01ARZ3NDEKTSV4RRFFQ69G5FAV 81arz3ndektsv4rrffq69g5fav eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.e30.YQ eyJhbGciOiJub25lIn0.e30.`)
]

/**
 * Returns values for a shape that has no parts. The result is the same at each call, and the shortest ordinary value comes first.
 * @param related the old and new shapes at this position, whose bounds and rules suggest further values
 */
export function listSampleValues(shape: ValidatorShape, related: readonly ValidatorShape[]): readonly unknown[] {
  if (shape.kind === 'literal') return [parseLiteral(shape.name)]
  const bounds = listBounds(related)
  const numbers = [1, 0, ...bounds, -1, 2, 1.5, 3, 10, 100, 0.1, 1000, 2 ** 31, 2 ** 32, 2 ** 53, -(2 ** 31) - 1]
  switch (shape.kind === 'scalar' ? shape.name : shape.kind) {
    case 'string':
      return listStrings(related, bounds)
    case 'number':
      return [...numbers, ...listRuleDetails(related).map(Number).filter(Number.isFinite)]
    case 'bigint':
      return numbers.filter(Number.isInteger).map(BigInt)
    case 'Date':
      return [Date.UTC(2001, 0, 31), Date.UTC(2101, 0, 31, 12, 30, 45, 123), ...bounds, -1].map(each => new Date(each))
    case 'Uint8Array':
      return [1, 0, 1000].map(length => new Uint8Array(length))
    default:
      return [...assortedValues, ...numbers, ...listStrings(related, bounds)]
  }
}

/** Lists each bound of the shapes, with its neighbours. */
export function listBounds(shapes: readonly ValidatorShape[]): number[] {
  const bounds = shapes.flatMap(({ min, max }) => [min ?? [], max ?? []].flat())
  return [...new Set(bounds.flatMap(each => [each, Math.round(each), Math.round(each) - 1, Math.round(each) + 1]))]
}

function listStrings(related: readonly ValidatorShape[], bounds: readonly number[]): string[] {
  const lengths = [1, ...bounds, 0, 10, 100, 10_000].filter(each => each >= 0 && each <= stringLengthMax)
  const plain = lengths.map(length => 'a'.repeat(length))
  const hasRules = related.some(each => each.rules !== undefined || each.transforms === true)
  const others = hasRules ? [...listRuleDetails(related).flatMap(listMatchingStrings), ...formattedStrings] : []
  return [...plain, ' A b', 'é', ...others]
}

/** Lists what follows the name of each rule, such as the pattern of `regex /a/`. */
function listRuleDetails(shapes: readonly ValidatorShape[]): string[] {
  const rules = shapes.flatMap(each => each.rules ?? []).map(rule => rule.replace(/^pattern (.*)/s, 'regex /$1/'))
  return [...new Set(rules.flatMap(rule => /^\w{2,} (.+)/s.exec(rule)?.[1] ?? []))]
}

function listMatchingStrings(detail: string): string[] {
  const [, source] = /^\/(.*)\/\w*$/s.exec(detail) ?? []
  if (source === undefined) return [detail, `${detail}a`, `a${detail}`]
  try {
    const pattern = new RegExp(source, source.includes('\\p{') ? 'u' : '')
    const texts = sampleArbitrary(fc.stringMatching(pattern), 20, 1)
    return [...texts, ...texts.slice(0, 5).map(each => each.toUpperCase())]
  } catch {
    // fast-check cannot generate texts for some patterns, such as lookaheads. One of the other strings may still match.
    return []
  }
}

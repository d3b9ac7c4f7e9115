import { appendVersion, type ClassUpgrade, type Descriptor, type VersionLog } from '@instar/core'
import { expect, it } from 'vitest'
import { twinHints } from '../src/draft/draft-upgrade.js'

const kinds = {
  twin: { compatible: false, future: 'twin', past: 'twin', transform: 'mapping' },
  direct: { compatible: false, future: 'direct', past: 'direct', transform: 'whole' },
  patch: { compatible: true, transform: 'none' },
  transform: { compatible: true, transform: 'whole' }
} satisfies Record<string, Partial<ClassUpgrade>>
type Kind = keyof typeof kinds

/** Returns the versions of a class `Set`. The descriptors have only the fields that the hints read. */
function logOf(upgrades: readonly Kind[], supersedes: readonly number[] = []): VersionLog {
  const network = '0'.repeat(64)
  return [{}, ...upgrades.map(kind => ({ oldClass: 'Set', ...kinds[kind] }))].reduce<VersionLog>((log, each, i) => {
    const place = {
      network,
      version: i + 1,
      previous: log.at(-1)?.chainId ?? network,
      supersedes: i === upgrades.length ? supersedes : []
    }
    return appendVersion(log, { ...place, classes: [{ newClass: 'Set', ...each }] } as unknown as Descriptor)
  }, [])
}

it.each<[Kind[], number, RegExp]>([
  [['twin', 'transform'], 1, /^Peers still serve version 1 of Set with a twin\. This transform retires/],
  [['twin', 'twin', 'transform'], 1, /version 2 of Set .* retires/]
])('warns after %j if version %i is served', (upgrades, lowestServed, hint) => {
  expect(twinHints(logOf(upgrades), lowestServed)).toEqual([expect.stringMatching(hint)])
})

it.each<[Kind[], number]>([
  [['twin', 'transform'], 2],
  [['twin', 'patch'], 1],
  [['direct', 'transform'], 1],
  [['twin', 'transform', 'patch'], 1],
  [['twin', 'twin'], 1]
])('does not warn after %j if version %i is the lowest that is served', (upgrades, lowestServed) => {
  expect(twinHints(logOf(upgrades), lowestServed)).toEqual([])
})

it.each<[Kind, number]>([
  ['twin', 1],
  ['direct', 0]
])('warns if a repair supersedes a twin (%s)', (kind, count) => {
  const hints = twinHints(logOf([kind, 'patch'], [2]), 1)
  expect(hints.filter(hint => hint.startsWith('Version 2 is a twin.'))).toHaveLength(count)
})

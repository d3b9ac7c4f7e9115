import { expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'

test('a class with one more query needs no upgrade code, and its revert keeps all writes', async () => {
  const author = await AuthorWorkspace.with({})
  const [peer] = await author.start(`--class ${fixtureModule('counter')}`, 1)
  const plan = await author.succeed(`release ${fixtureModule('counter-extended')} ${quickReleaseOptions}`)
  expect(plan).toContain('+ method isEven')
  expect(plan).not.toMatch(/lose/i)
  for (const version of [1, 2]) expect(await fetchJson(peer, 'increment', [], version)).toBe(version)
  expect(await fetchJson(peer, 'isEven', [], 2)).toBe(true)

  await author.succeed(`revert ${quickReleaseOptions}`)
  expect([await fetchJson(peer, 'value', [], 1), await fetchJson(peer, 'value', [], 3)]).toEqual([2, 2])
})

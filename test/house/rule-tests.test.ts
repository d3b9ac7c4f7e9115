import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'

/** Returns the lists of tests on a page that link only to files which `.ci/run` leaves out. */
function findListsOutsideMainJob(page: string): string[] {
  const lists = page.match(/^Tests: .*/gm) ?? []
  expect(lists).not.toEqual([])
  return lists.filter(list => !/\/[\w-]+(\.slow)?\.test\.ts\)/.test(list))
}

test.each(['rules', 'threat-model'])('each list of tests in %s.md has a test of the main job', name => {
  const page = readFileSync(join(import.meta.dirname, `../../docs/internals/${name}.md`), 'utf8')
  expect(findListsOutsideMainJob(page)).toEqual([])
})

test('a list with only long and weekly tests is found', () => {
  const list = 'Tests: [a](../a.long.test.ts), [b](../b.weekly.test.ts).'
  expect(findListsOutsideMainJob(`${list}\nTests: [c](../c.slow.test.ts).`)).toEqual([list])
})

// Replays each planted mistake from its shrunk case, which is the shortest history that shows it. To write the case of a new or changed
// mistake, run this file with INSTAR_RENEW=1 and `-t '<name of the mistake>'`, and then `npm run format`.

import { readFileSync, writeFileSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { corpus } from '../../packages/check/test/corpus/table.js'
import {
  expectFinding,
  findReleaseFault,
  HistoryReplayer,
  type PlantedMistake
} from '../../packages/check/test/replay/planted-mistake.js'
import { findShrunkCase } from '../../packages/check/test/replay/shrunk-case.js'
import { toTestHistory, type WrittenHistory } from '../../packages/check/test/replay/written-history.js'
import { plantedMistakes, toPlantedMistake } from './all-planted.js'

// The shrinking gives no short history that shows these mistakes in every run, so only the long job finds them.
const withoutCase: readonly unknown[] = ['a large state', 'a long history', 'chance', 'a module variable']
const replayable = corpus.filter(({ needs }) => !withoutCase.includes(needs))
const groups: Record<string, Readonly<Record<string, PlantedMistake>>> = {
  ...plantedMistakes,
  corpus: Object.fromEntries(replayable.map(each => [each.name, toPlantedMistake(each)]))
}

describe.each(Object.entries(groups))('in the shrunk cases of the group %s', (group, mistakes) => {
  const file = new URL(`shrunk-cases/${group}.json`, import.meta.url)
  const cases = JSON.parse(readFileSync(file, 'utf8')) as Record<string, WrittenHistory>

  for (const [name, mistake] of Object.entries(mistakes)) {
    it(`the check detects: ${name}`, async () => {
      if (process.env['INSTAR_RENEW'] === '1') {
        cases[name] = await findShrunkCase(mistake)
        writeFileSync(file, JSON.stringify(cases))
      }
      const written = cases[name]
      if (written === undefined) expect.fail('This mistake has no shrunk case. Run this test with INSTAR_RENEW=1.')
      expectFinding((await new HistoryReplayer(mistake).run(toTestHistory(written), written)).finding, mistake)
      if (mistake.release !== undefined)
        expect((await findReleaseFault(mistake, written))?.text).toMatch(mistake.release)
    })
  }

  it('each case belongs to a mistake', () => {
    expect(Object.keys(cases).filter(name => !(name in mistakes))).toEqual([])
  })
})

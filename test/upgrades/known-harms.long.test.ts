import { writeFile } from 'node:fs/promises'
import { expect, test } from 'vitest'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'

const shop = `import { defineClass, defineContract, query } from '@instar/simulator-runtime'
  import * as z from 'zod'
  export const contract = defineContract('Shop', { gross: query(z.tuple([]), z.int()) })
  class Shop {
    constructor(ctx) { this.fees = ctx.state.sublevel('fees') }
    async gross() { return (await this.fees.values().all()).reduce((sum, fee) => sum + fee, 100) }
  }
  export const withFees = fees => defineClass(contract, Shop, {
    async initialize(state) { for (const [name, fee] of Object.entries(fees)) await state.sublevel('fees').put(name, fee) }
  })`
const imports =
  "import { defineUpgrade } from '@instar/simulator-runtime'\nimport { contract, withFees } from './shop.ts'\n"
const withCustoms = 'withFees({ postage: 5, customs: 20 })'

test('a release with known harms is refused until it names them or follows the remedy, and a revert is not', async () => {
  const author = await AuthorWorkspace.with({
    'shop.ts': shop,
    'first.ts': `${imports}export default withFees({ postage: 5 })`,
    'customs.ts': `${imports}export default ${withCustoms}`
  })
  author.checksReleases = true
  await author.start('--class first.ts', 1, '--label', 'role=primary')
  const harmful = 'customs.ts --schedule canary:role=master'
  const refusal = await author.fail(1, `release ${harmful} --yes`)
  expect(refusal).toMatch(/2 known harms[^]*returns 125 at a new peer, and 105[^]*have the label role=primary\./)
  const [option = ''] = /--accept \S+/.exec(refusal) ?? []
  expect(option).toBe('--accept initialize:fees,label:role=master')

  const risks = /! Accepted harm \(initialize:fees\): .*\n +! Accepted harm \(label:role=master\): /
  expect(await author.succeed(`upgrade build ${harmful} ${option}`)).toMatch(risks)
  expect(await author.succeed('proposal show upgrade/proposal.json')).toMatch(risks)

  const [migration = ''] = /export default defineUpgrade[^]*\} \} \}\)/.exec(refusal) ?? []
  await writeFile(author.path('migration.ts'), imports + migration.replace('<your class>', withCustoms))
  expect(await author.fail(2, 'upgrade build migration.ts --accept initialize:fees')).toContain('no harm with the name')
  await author.succeed(`release migration.ts ${quickReleaseOptions}`)
  expect(await author.succeed('call gross')).toMatch(/^125/)

  await author.succeed(`release customs.ts ${quickReleaseOptions} --schedule rolling:1:north --accept group:north`)
  expect(await author.succeed(`revert ${quickReleaseOptions} --schedule rolling:1:north`)).toContain(
    'names the group north'
  )
})

import {
  defineClass,
  defineContract,
  defineProgram,
  get,
  json,
  query,
  type ObjectContext
} from '@instar/simulator-runtime'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { checkUpgrade, describeReport } from '../src/index.js'

it('checks an upgrade with the example values of all versions', async () => {
  const shop = defineContract('Shop', { limit: query(z.tuple([]), z.number()) })
  class Shop {
    constructor(private readonly ctx: ObjectContext<{ LIMIT: number }>) {}
    limit(): number {
      return this.ctx.config.LIMIT
    }
  }
  const config = z.object({ LIMIT: z.coerce.number() })
  const one = defineClass(shop, Shop, { config, exampleConfig: { LIMIT: '5' } })
  const renamed = z.object({ MAX: z.coerce.number() }).transform(({ MAX }) => ({ LIMIT: MAX }))
  const check = (patch: typeof one) => checkUpgrade({ versions: [one, patch], seed: 1, budget: { histories: 5 } })
  const report = await check(defineClass(shop, Shop, { config, exampleConfig: { LIMIT: '6' } }))
  expect(report.passed, describeReport(report)).toBe(true)
  await expect(check(defineClass(shop, Shop, { config: renamed }))).rejects.toThrow(/MAX is not set.*exampleConfig/)
})

it('refuses to check a program', async () => {
  const notes = defineContract('Notes', { count: get('/count', json<number>()) })
  const program = defineProgram(notes, { files: 'dist', run: ['./serve'], ready: '/' })
  await expect(checkUpgrade({ versions: [program, program] })).rejects.toThrow('the check starts no programs')
})

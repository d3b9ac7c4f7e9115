import type { ResultSchema } from '@instar/simulator-runtime'
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { propertyRuns } from '../../../test/property-budget.js'
import { compareValidators } from '../src/validators/compare-validators.js'
import { libraries, listValues, mutate, randomType, type RandomType } from './random-types.js'
import { contractWith, judge, summarize } from './validator-verdict.js'

const accepts = (validator: ResultSchema, value: unknown): boolean =>
  (validator['~standard'].validate(value) as { issues?: unknown }).issues === undefined

function build(library: string, type: RandomType): ResultSchema {
  try {
    return libraries[library]?.(type) as ResultSchema
  } catch (thrown) {
    fc.pre(!library.startsWith('arktype'))
    throw thrown
  }
}

const numRuns = propertyRuns(60, 3000)
const edits = randomType.chain(old => fc.tuple(fc.constant(old), mutate(old)))

describe.each(Object.keys(libraries))('the reader of %s', library => {
  it('accepts an edit only if the library accepts every old value', async () => {
    const verdicts = new Set<string>()
    const property = fc.property(edits, ([before, after]) => {
      const [old, next] = [build(library, before), build(library, after)]
      const verdict = judge(contractWith(old), contractWith(next))
      verdicts.add(verdict)
      if (verdict === 'refused' || verdict === 'uncompared') return
      expect(
        listValues(before).find(value => accepts(old, value) && !accepts(next, value)),
        verdict
      ).toBeUndefined()
    })
    await fc.assert(property, { numRuns })
    expect([...verdicts]).toEqual(expect.arrayContaining(['refused', 'extension']))
  })

  it('finds no difference in an unchanged type, and nor do the samples', async () => {
    const property = fc.property(randomType, async type => {
      const [old, next] = [contractWith(build(library, type)), contractWith(build(library, type))]
      expect(judge(old, next)).toMatch(/same|uncompared/)
      expect(await compareValidators(old, next)).toEqual([])
    })
    await fc.assert(property, { numRuns: Math.ceil(numRuns / 4) })
  })
})

// The reader cannot inspect the partial records of zod 4.3. arktype 3 has other patterns for dates and e-mail addresses, and another structure for morphs.
it.each([
  ['zod 4.3', 'zod 4.6', /partialRecord/],
  ['arktype 2', 'arktype 3', /datetime|offset|coerced/]
])('a type has the same normal form in %s and %s', async (older, newer, changed) => {
  const property = fc.property(randomType, type => {
    fc.pre(!changed.test(JSON.stringify(type)))
    const [old, next] = [older, newer].map(library => summarize(contractWith(build(library, type))))
    expect([next?.methods, next?.types?.fingerprint]).toEqual([old?.methods, old?.types?.fingerprint])
  })
  await fc.assert(property, { numRuns })
})

import { createSeededRandom } from '@instar/simulator-runtime/internal'
import { describe, expect, it } from 'vitest'
import { planRound, type SurveyedMethod } from '../../src/history/slices.js'

const method = (name: string, data: string[], isChanged = false): SurveyedMethod => ({
  name,
  isCommand: name.startsWith('put'),
  isChanged,
  data: new Set(data),
  otherNames: []
})

/** A command and a query for each collection. All of them read the sessions. */
const createMethods = (collections: number, isChanged = (_: number) => false) =>
  Array.from({ length: collections }, (_, i) =>
    ['put', 'get'].map(verb => method(`${verb}${i}`, ['sessions', `c${i}`], isChanged(i)))
  ).flat()

const plan = (methods: readonly SurveyedMethod[]) =>
  planRound(methods, 0, createSeededRandom(1)).map(each => each.slice!)

describe('a round of a large contract', () => {
  it('has a small slice with the command and the query of each collection', () => {
    const slices = plan(createMethods(150))
    for (let i = 0; i < 150; i++) expect(slices.some(each => each.has(`put${i}`) && each.has(`get${i}`))).toBe(true)
    expect(Math.max(...slices.map(each => each.size))).toBeLessThanOrEqual(12)
  })

  it('begins with twelve histories of the changed collection', () => {
    const slices = plan(createMethods(150, i => i === 77))
    expect(slices.slice(0, 12).filter(each => each.has('put77') && each.has('get77'))).toHaveLength(12)
  })

  it('grows linearly', () => {
    const [small, large] = [60, 600].map(count => plan(createMethods(count, () => true)).length)
    expect(large).toBeLessThanOrEqual(11 * small!)
  })

  it('gives each query of one collection its command', () => {
    const queries = Array.from({ length: 40 }, (_, i) => method(`get${i}`, ['notes']))
    const slices = plan([...queries, method('put', ['notes'])])
    expect(slices.length).toBeGreaterThanOrEqual(16)
    for (const { name } of queries) expect(slices.some(each => each.has(name) && each.has('put'))).toBe(true)
  })

  it('keeps both names of a renamed method together', () => {
    const renamed = [
      { ...method('putOld', ['a']), otherNames: ['putNew'] },
      { ...method('putNew', ['b']), otherNames: ['putOld'] }
    ]
    for (const slice of plan([...createMethods(50), ...renamed])) expect(slice.has('putOld')).toBe(slice.has('putNew'))
  })
})

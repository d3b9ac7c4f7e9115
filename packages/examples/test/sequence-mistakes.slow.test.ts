import { describe, expect, it } from 'vitest'
import { createHistory, validateHistory } from './histories.js'
import { mistakes } from './sequence-examples.js'

const [none, all] = [
  { read: false, write: false },
  { read: true, write: true }
]
const insertRed = [2, 'insertColor', 1, 'red'] as const
const insertAgain = createHistory('introduce', insertRed, [1, 'delete', 1], [1, 'insert', 1])
const shareWithBob = ['introduce', [1, 'create', 'f', 'alice'], [2, 'setAcl', 'f', { bob: all }]] as const

/** The shortest history that shows each mistake. */
const histories: Record<keyof typeof mistakes, ReturnType<typeof createHistory>> = {
  'a direct simulation object that stores red': insertAgain,
  'a past simulation object that answers from stale state': createHistory([1, 'insert', 1], 'upgrade'),
  'an object that stores nothing': createHistory([1, 'insert', 1]),
  'a shadow that ignores a deletion': insertAgain,
  'a shadow that changes the colour of a present element': createHistory('introduce', insertRed, [1, 'insert', 1]),
  'a shadow that counts an element twice': createHistory('upgrade', insertRed, insertRed),
  'a shadow that returns too few calls for a third version': createHistory('upgrade', 'upgrade', insertRed, [
    3,
    'delete',
    1
  ]),
  'a shadow that throws': createHistory('introduce', [1, 'delete', 1]),
  'a transform that ignores the state of the future simulation object': createHistory(
    'introduce',
    insertRed,
    'upgrade'
  ),
  'a transform that leaves the past simulation object without state': createHistory([1, 'insert', 1], 'upgrade'),
  'an interceptor that ignores a deletion': insertAgain,
  'a shadow of chmod that drops the named entries (B1)': createHistory(...shareWithBob, [
    1,
    'chmod',
    'f',
    { owner: all, world: none }
  ]),
  'a shadow of remove that keeps the entry of bob (B3)': createHistory(
    ...shareWithBob,
    [1, 'remove', 'f'],
    [1, 'create', 'f', 'alice']
  ),
  'a setAcl that does not update the permission bits (B2)': createHistory(...shareWithBob),
  'a mayRead of version 1 that uses the whole list (B2, B5)': createHistory(...shareWithBob, 'upgrade')
}

describe('the comparison with the reference model detects', () => {
  it.each(Object.keys(mistakes) as Array<keyof typeof mistakes>)('%s', async name => {
    expect(await validateHistory(mistakes[name], histories[name])).toBeDefined()
  })

  it('a mistake and reports the calls that lead to it', async () => {
    expect(await validateHistory(mistakes['a shadow that ignores a deletion'], insertAgain)).toBe(
      'introduce\nv2.insertColor(1, "red")\nv1.delete(1)\nv1.insert(1)\nv2.getColor(1) = "red", not "blue"'
    )
  })
})

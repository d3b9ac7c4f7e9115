import { splitDeclaredLosses } from '@instar/formats'
import type { StandardSchemaV1 } from '@standard-schema/spec'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { change, type Change } from '../../src/index.js'
import { contractReturning, derive } from './builders.js'

function lossesOf(only: Change) {
  const { reverse } = derive(contractReturning(only.from), contractReturning(only.to), {
    changes: [only],
    stored: { tasks: only.from }
  })
  return splitDeclaredLosses(reverse?.loses)
}

const Flag = z.object({ title: z.string(), done: z.boolean() })
const withStates = (...states: ['open', 'done', ...string[]]) => z.object({ title: z.string(), state: z.enum(states) })
const toStates = (to: StandardSchemaV1, down: (task: Record<string, unknown>) => object): Change => ({
  from: Flag,
  to,
  up: task => ({ state: (task as z.infer<typeof Flag>).done ? 'done' : 'open' }),
  down: task => down(task as Record<string, unknown>)
})
const byState = ({ state }: Record<string, unknown>) => ({ done: state === 'done' })

it('reports no loss if every value of the changed fields survives `down` and `up`', () => {
  expect(lossesOf(toStates(withStates('open', 'done'), byState))).toEqual({})
  const [Old, New] = [z.enum(['a', 'b']), z.boolean()]
  expect(lossesOf(change(Old, New, { up: each => each === 'a', down: each => (each ? 'a' : 'b') }))).toEqual({})
})

it.each<[string, Change]>([
  ['a new value has no old form', toStates(withStates('open', 'done', 'blocked'), byState)],
  [
    '`down` reads another field',
    toStates(withStates('open', 'done'), task => ({ done: task['title'] !== 'x' && task['state'] === 'done' }))
  ],
  ['`down` sets another field', toStates(withStates('open', 'done'), task => ({ ...byState(task), title: 'x' }))],
  ['`down` copies the whole value', toStates(withStates('open', 'done'), task => byState({ ...task }))],
  ['a new field has endless values', toStates(z.object({ title: z.string(), state: z.string() }), byState)]
])('leaves the loss open if %s', (_, only) => {
  expect(lossesOf(only)).toEqual({ maybeInRollback: 'tasks' })
})

it('separates the fields that the upgrade deletes from those that a rollback loses', () => {
  const New = z.object({ title: z.string(), rank: z.int() })
  expect(lossesOf(change(Flag, New, { added: { rank: 0 }, removed: { done: false } }))).toEqual({
    inUpgrade: 'the field done of the stored tasks',
    inRollback: 'the field rank of the stored tasks'
  })
})

it('names the declared loss first, and says so if a long list of losses is cut', () => {
  const keys = Array.from({ length: 30 }, (_, i) => `flag${i}`)
  const Old = Flag.extend(Object.fromEntries(keys.map(key => [key, z.boolean()])))
  const removed = Object.fromEntries(keys.map(key => [key, false]))
  expect(
    lossesOf({ from: Old, to: Flag, removed, up: () => ({}), down: () => ({}), loses: { flag0: 'the history' } })
      .inUpgrade
  ).toMatch(/^the history, the fields flag0, flag1, .* and flag14 of the stored tasks, and more$/)
})

import { expect, it } from 'vitest'
import type { ClassChange } from '../../src/draft/class-change.js'
import { chooseRollbackMode } from '../../src/draft/rollback-mode.js'
import { createProgram, transform } from '../builders.js'

const change = (fields: Partial<ClassChange['fields']>): Pick<ClassChange, 'fields'> => ({
  fields: { oldClass: 'Shop', newClass: 'Shop', compatible: true, transform: 'none', state: 'managed', ...fields }
})
const reverse = { loses: 'colours' }
const replica = createProgram('new', { replicated: true })
const changes = {
  'a patch': change({}),
  'a twin': change({ compatible: false, transform: 'mapping' }),
  'a transform': change(transform),
  'a transform by entries': change({ transform: 'entries' }),
  'a reversible transform': { ...change(transform), reverse },
  'a new contract': change({ compatible: false }),
  'a new class': change({ oldClass: undefined }),
  'a program': change({ program: createProgram('new') }),
  'a reversible program': { ...change({ program: createProgram('new', { reverse: ['down'] }) }), reverse },
  'a replicated program': change({ program: replica }),
  'a new contract of a replicated program': change({ program: replica, compatible: false })
}

it.each([
  ['a patch', 'exact'],
  ['a twin', 'exact'],
  ['a transform', 'copy'],
  ['a reversible transform', 'transform'],
  ['a new contract', 'copy'],
  ['a new class', 'none'],
  ['a program', 'copy'],
  ['a replicated program', 'exact'],
  ['a new contract of a replicated program', 'none']
] as const)('gives %s the default %s', (name, back) => {
  expect(chooseRollbackMode(changes[name], undefined).back).toBe(back)
})

it.each([
  ['a patch', 'copy'],
  ['a patch', 'none'],
  ['a twin', 'none'],
  ['a transform by entries', 'copy'],
  ['a reversible transform', 'copy']
] as const)('lets %s have --back %s', (name, back) => {
  expect(chooseRollbackMode(changes[name], back)).toEqual({ back })
})

it.each([
  ['a twin', 'copy', 'it is a twin'],
  ['a transform', 'exact', 'only a twin'],
  ['a transform', 'transform', 'its module has no reverse transform'],
  ['a replicated program', 'copy', 'a replicated program must never return to older files']
] as const)('refuses %s with --back %s', (name, back, cause) => {
  expect(() => chooseRollbackMode(changes[name], back)).toThrow(
    `The upgrade to Shop does not support --back ${back}: ${cause}`
  )
})

it('states what a reverse transform loses, and drops its command in another mode', () => {
  expect(chooseRollbackMode(changes['a reversible program'], undefined)).toEqual({
    back: 'transform',
    loses: 'colours'
  })
  expect(chooseRollbackMode(changes['a reversible program'], 'exact')).toEqual({
    back: 'exact',
    program: createProgram('new')
  })
})

it('undoes a step only with the snapshot', () => {
  const program = changes['a reversible program']
  expect(chooseRollbackMode(program, undefined, ['1-a']).back).toBe('copy')
  for (const back of ['exact', 'transform'] as const)
    expect(() => chooseRollbackMode(program, back, ['1-a'])).toThrow(
      'peers would run the step 1-a, which only a snapshot can undo'
    )
})

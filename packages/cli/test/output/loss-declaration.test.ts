import { expect, it } from 'vitest'
import { isDeclaredLoss, validateDeclaredLosses } from '@instar/formats'
import { listNamesToDeclare } from '../../src/output/loss-declaration.js'

const declare = names => listNamesToDeclare(names.map(name => ({ version: 2, name, text: '' })))

it('leaves out a name that another one covers', () => {
  expect(declare(['users.email', 'users', 'invoices', 'users', 'data/a', 'data/a/b'])).toEqual([
    'users',
    'invoices',
    'data/a'
  ])
})

it.for(['data/a,b', 'odd*name', 'two\nlines', 'spaced ', 'x'.repeat(300), "o'brien; rm", 'x'])(
  'spells %j so that --drops accepts it, and covers it',
  name => {
    const drops = declare([name])
      .join()
      .split(',')
      .map(each => each.trim())
    expect([validateDeclaredLosses(drops), isDeclaredLoss(drops, name)]).toEqual([undefined, true])
  }
)

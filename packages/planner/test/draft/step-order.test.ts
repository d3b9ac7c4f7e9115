import { expect, it } from 'vitest'
import { assertMigrationStepOrder } from '../../src/draft/step-order.js'
import { stepFiles } from '../builders.js'

it.each([
  ['V1.1__column', 'V1__table'],
  ['V1_1__column', 'V1__table'],
  ['1.1.sh', '1.sh'],
  ['1-1-column', '1-table'],
  ['V1.2__b', 'V1_1__a'],
  ['V2__b', 'v1__a'],
  ['2024-01-31-2-b', '2024-01-31-a']
])('refuses %s, which would run before %s', (first, second) => {
  expect(() => assertMigrationStepOrder(stepFiles(second, first))).toThrow(`${first} would run before ${second}`)
})

it.each([
  '9-a 10-b',
  'V1.0__a V1.1__b V1.10__c V2__d',
  '1-a 1.1-b',
  'V1.0__a V1__b',
  '001_2fa 001_users',
  'items-2 users-1 seed'
])('accepts the steps %s', names => {
  expect(() => assertMigrationStepOrder(stepFiles(...names.split(' ')))).not.toThrow()
})

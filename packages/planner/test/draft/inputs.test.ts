import { expect, it } from 'vitest'
import { createBadInputError, stripUpgradeCode } from '../../src/draft/inputs.js'
import { classModule, contractWith, programModule, upgradeModule } from '../builders.js'

it('reports a mistake of the author as BadInput', () => {
  expect(createBadInputError('Correct it.')).toMatchObject({ code: 'BadInput', message: 'Correct it.' })
})

it('reduces an upgrade to its new class, which keeps its configuration', () => {
  const { facts } = stripUpgradeCode(upgradeModule('a', 'b', { past: 'direct', config: ['KEY'] }))
  expect(facts).toEqual(classModule('new', { contract: contractWith('b'), config: ['KEY'] }).facts)
})

it('removes the commands that convert the data of a program', () => {
  const module = programModule('new', { migrate: ['up'], reverse: ['down'], ready: '/' })
  expect(stripUpgradeCode(module)).toEqual(programModule('new', { ready: '/' }))
})

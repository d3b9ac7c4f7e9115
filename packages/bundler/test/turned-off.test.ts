import { defineClass, defineContract, defineProgram } from '@instar/simulator-runtime'
import { expect, it } from 'vitest'
import { extractModuleMetadata } from '../src/module-metadata.js'

const contract = defineContract('Shop', {})

it('reports `initialize: false` as turned off, and gives the class no such function', () => {
  const shop = defineClass(contract, Object, { initialize: false })
  expect(shop).not.toHaveProperty('initialize')
  expect(extractModuleMetadata(shop).turnedOff).toEqual(['initialize'])
})

it('reports the commands of a program that are `false` as turned off, and publishes none of them', () => {
  const off = { onUpgrade: false, afterRestore: false, settled: false, caughtUp: false } as const
  const facts = extractModuleMetadata(defineProgram(contract, { files: 'app', run: ['./app'], ...off }))
  expect(facts.turnedOff).toEqual(Object.keys(off))
  expect(facts.program).toEqual({ run: ['./app'], config: [], folders: { any: 'app' } })
})

import crypto from 'node:crypto'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'
import { observeAmbientInputs } from '../../src/ambient/ambient-inputs.js'

it('a wrapped function keeps its results, also under promisify', async () => {
  const { value, input } = observeAmbientInputs(() => promisify(crypto.generateKeyPair)('ed25519'))
  expect([Object.keys(await value), input]).toEqual([['publicKey', 'privateKey'], 'random numbers'])
})

it('a date with an argument is no read of the clock', () => {
  expect([() => new Date(0), () => new Date()].map(run => observeAmbientInputs(run).input)).toEqual([
    undefined,
    'the clock'
  ])
})

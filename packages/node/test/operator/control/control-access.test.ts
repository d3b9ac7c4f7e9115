import { expect, it } from 'vitest'
import { validateCliRelease } from '../../../src/operator/control/control-access.js'

it.each([
  ['0.2.0', '0.7.1', true],
  ['0.3.4', '0.2.0', true],
  ['0.4.0', '0.2.0', false],
  ['0.1.0', '0.2.0', false]
])('the command of Instar %s works with a peer of %s: %s', (command, peer, works) => {
  expect(validateCliRelease('/v1/status', command, peer) === undefined).toBe(works)
})

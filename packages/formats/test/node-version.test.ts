import { expect, test } from 'vitest'
import { assertNodeVersion } from '../src/node-version.js'

test.each(['9.11.2', '24.21.0', '25.9.0'])('refuses Node %s', version => {
  expect(() => assertNodeVersion(version)).toThrow(`Instar needs Node.js 26 or newer; this is ${version}.`)
})

test.each(['26.0.0', '26.15.1', '27.0.0'])('accepts Node %s', version => {
  expect(() => assertNodeVersion(version)).not.toThrow()
})

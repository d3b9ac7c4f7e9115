import { expect, test } from 'vitest'
import { assertNodeVersion } from '../src/node-version.js'

test.each(['20.30.5', '22.9.9', '22.22.1'])('refuses Node %s', version => {
  expect(() => assertNodeVersion(version)).toThrow(`Instar needs Node.js 22.22.2 or newer; this is ${version}.`)
})

test.each(['22.22.2', '22.23.0', '24.0.0'])('accepts Node %s', version => {
  expect(() => assertNodeVersion(version)).not.toThrow()
})

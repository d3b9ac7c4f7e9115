import { expect, test } from 'vitest'
import { isInsideFolder } from '../src/is-inside.js'

test.each([
  ['/a', '/a'],
  ['/a/', '/a/b/c'],
  ['/a', '/a/..b'],
  ['/', '/a']
])('%s contains %s', (folder, path) => {
  expect(isInsideFolder(folder, path)).toBe(true)
})

test.each([
  ['/a', '/'],
  ['/a', '/ab'],
  ['/a', '/a/../b']
])('%s does not contain %s', (folder, path) => {
  expect(isInsideFolder(folder, path)).toBe(false)
})

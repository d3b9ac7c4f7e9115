import { defineClass, defineContract } from '@instar/simulator-runtime'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { extractModuleMetadata } from '../src/module-metadata.js'

it.each([
  ['must allow unknown names', z.strictObject({ KEY: z.string() })],
  ['must be one synchronous validator', z.object({}).refine(async () => true)]
])('the configuration of a class %s', (words, config) => {
  expect(() => extractModuleMetadata({ ...defineClass(defineContract('Empty', {}), Object), config })).toThrow(words)
})

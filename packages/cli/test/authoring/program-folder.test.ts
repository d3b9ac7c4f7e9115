import { defaultModuleBundleId } from '@instar/formats'
import { expect, it } from 'vitest'
import { buildGeneratedModuleBundle } from '../../src/authoring/program-folder.js'

it('generates the module that peers know by its id, and for which they start no host', async () => {
  expect((await buildGeneratedModuleBundle()).bundle).toBe(defaultModuleBundleId)
})

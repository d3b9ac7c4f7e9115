// Vitest runs this before every test file.

import { afterAll, beforeEach } from 'vitest'
import { cleanUpFile } from './after-file.js'
import './property-budget.js'

beforeEach(({ task: { meta } }) => {
  if (meta.lacks !== undefined) throw new Error(`This test needs ${meta.lacks}, which this machine lacks.`)
})
afterAll(cleanUpFile)

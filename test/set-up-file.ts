// Vitest runs this before every test file.

import { beforeEach } from 'vitest'
import './property-budget.js'

beforeEach(({ task: { meta } }) => {
  if (meta.lacks !== undefined) throw new Error(`This test needs ${meta.lacks}, which this machine lacks.`)
})

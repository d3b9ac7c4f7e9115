import { expect, it } from 'vitest'
import { hintForExec } from '../src/sandbox-hint.js'

it('names the new unit only if crun could not enter the container', () => {
  expect(hintForExec('2027-01-03T10:00:00.000000Z: fail startup')).toContain('sudo instar peer start --install')
  expect(hintForExec('wget: connection refused')).toBeUndefined()
})

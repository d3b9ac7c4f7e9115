import type { VersionLog } from '@instar/formats'
import { expect, it } from 'vitest'
import { warnOfNodeVersionChange } from '../../src/authoring/build-update.js'

const logOf = (...run: string[]) =>
  [{ descriptor: { classes: [{ newClass: 'Notes', program: { run } }] } }] as unknown as VersionLog

it('names a change of Node only if a program uses it', () => {
  expect(warnOfNodeVersionChange(logOf('{node}'), '24.14.0', '24.21.0').join()).toContain(
    'from 24.14.0 to 24.21.0, and Notes uses'
  )
  expect(warnOfNodeVersionChange(logOf('{node}'), '24.21.0', '24.21.0')).toEqual([])
  expect(warnOfNodeVersionChange(logOf('./gitea'), '24.14.0', '24.21.0')).toEqual([])
})

import type { VersionLog } from '@instar/core'
import { expect, it } from 'vitest'
import { nodeHints } from '../../src/authoring/build-update.js'

const logOf = (...run: string[]) =>
  [{ descriptor: { classes: [{ newClass: 'Notes', program: { run } }] } }] as unknown as VersionLog

it('names a change of Node only if a program uses it', () => {
  expect(nodeHints(logOf('{node}'), '24.14.0', '24.21.0').join()).toContain('from 24.14.0 to 24.21.0, and Notes uses')
  expect(nodeHints(logOf('{node}'), '24.21.0', '24.21.0')).toEqual([])
  expect(nodeHints(logOf('./gitea'), '24.14.0', '24.21.0')).toEqual([])
})

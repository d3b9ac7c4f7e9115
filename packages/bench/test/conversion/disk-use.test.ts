import { randomBytes } from 'node:crypto'
import { linkSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createTemporaryFolder } from '@instar/cli/testing'
import { expect, onTestFinished, test } from 'vitest'
import { measureFolderBytes } from '../../src/conversion/disk-use.js'

test('counts a hard-linked file once, and leaves out the skipped folder', () => {
  const folder = createTemporaryFolder('instar-')
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const megabyte = 2 ** 20
  mkdirSync(join(folder, 'copy'))
  writeFileSync(join(folder, 'shared'), randomBytes(megabyte))
  linkSync(join(folder, 'shared'), join(folder, 'copy/shared'))
  writeFileSync(join(folder, 'copy/own'), randomBytes(megabyte))
  expect(measureFolderBytes(folder) / megabyte).toBeCloseTo(2, 1)
  expect(measureFolderBytes(folder, 'copy') / megabyte).toBeCloseTo(1, 1)
})

import { tmpdir } from 'node:os'
import { expect, it } from 'vitest'
import { buildHostSandboxAccess, buildNodePermissionArguments } from '../../src/supervisor/confinement.js'

const [bundles, state] = [import.meta.dirname, tmpdir()]

it('a serving host writes to its state, and only reads its code', () => {
  expect(buildHostSandboxAccess(state, bundles)).toEqual({ read: [bundles], write: [state] })
})

it('a rehearsed host writes only to its copy', () => {
  const options = buildNodePermissionArguments([bundles], [state])
  expect(options).toEqual(expect.arrayContaining(['--permission', `--allow-fs-read=${bundles}`]))
  expect(options.filter(each => each.startsWith('--allow-fs-write'))).toEqual([`--allow-fs-write=${state}`])
})

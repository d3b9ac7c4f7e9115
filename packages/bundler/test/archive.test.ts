import { execFileSync } from 'node:child_process'
import { existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { createTemporaryFolder } from '@instar/disk'
import { expect, it, onTestFinished } from 'vitest'
import { withReleaseFolder } from '../src/archive.js'

it.for([
  ['dots', 'tar czPf a.tgz "../../../../../../../..$PWD/out"', 'lies outside the release'],
  ['a file below a link', 'ln -s "$PWD" up; tar czf a.tgz up up/out', 'through the link up']
] as const)('an archive with %s writes nothing outside its folder', async ([, script, text]) => {
  const cwd = createTemporaryFolder('instar-archive-')
  onTestFinished(() => rmSync(cwd, { recursive: true }))
  execFileSync('sh', ['-ec', `touch out; ${script}; rm out`], { cwd, stdio: 'pipe' })
  await expect(withReleaseFolder(join(cwd, 'a.tgz'), async () => undefined)).rejects.toThrow(text)
  expect(existsSync(join(cwd, 'out'))).toBe(false)
})

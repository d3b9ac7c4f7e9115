import { spawnSync } from 'node:child_process'
import { globSync } from 'node:fs'
import { expect, test } from 'vitest'
import { guidePaths, readRepositoryFile, repositoryRoot } from './guides.js'

test('the templates and the files that the guides quote run under plain Node', () => {
  const quoted = guidePaths.flatMap(
    page => readRepositoryFile(page).match(/(?<=^```ts\n\/\/ )(packages|test)\/\S+/gm) ?? []
  )
  // The code of a page needs a browser, and `feed.ts` starts a node that never exits.
  const files = [
    ...quoted.filter(file => !file.includes('/page/') && !file.endsWith('/feed.ts')),
    ...globSync('packages/cli/src/skeleton/*.ts', { cwd: repositoryRoot })
  ]
  const script = files.map(file => `await import('./${file}')`).join('\n')
  const ran = spawnSync(process.execPath, ['--input-type=module', '-e', script], {
    cwd: repositoryRoot,
    encoding: 'utf8',
    timeout: 60_000
  })
  expect(ran).toMatchObject({ status: 0, stderr: '' })
})

import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { buildClass } from '../../src/authoring/build-class.js'

/** Builds a class, and returns the hints. The functions of 0.5.0 return a definition without `signsQueries`. */
async function listHints(release: string, options: object): Promise<readonly string[]> {
  const folder = await mkdtemp(join(tmpdir(), 'instar-class-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const source = `import { defineClass, defineContract } from '@instar/simulator-runtime'
    const now = defineClass(defineContract('Site', {}), class {}, ${JSON.stringify(options)})
    const { signsQueries, ...old } = now
    export default ${release === '0.5.0' ? 'old' : 'now'}`
  await writeFile(join(folder, 'site.ts'), source)
  return (await buildClass(join(folder, 'site.ts'))).hints
}

it('warns that a proxy cannot protect the queries of a class for browsers that has the functions of 0.5.0', async () => {
  expect(await listHints('0.5.0', { headers: true })).toEqual([
    expect.stringMatching(/site\.ts: update @instar\/simulator-runtime/)
  ])
  expect(await listHints('0.5.0', {})).toEqual([])
  expect(await listHints('0.6.0', { headers: true })).toEqual([])
})

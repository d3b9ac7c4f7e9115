import { mkdtemp, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { buildClass } from '../../src/authoring/build-class.js'

/** Builds an upgrade that gives its entries the field `at`. */
async function build(at: string, options: string) {
  const folder = await mkdtemp(join(tmpdir(), 'instar-class-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  await symlink(join(import.meta.dirname, '../../../../node_modules'), join(folder, 'node_modules'))
  const source = `import { change, collection, defineClass, defineContract, defineUpgrade } from '@instar/simulator-runtime'
    import * as z from 'zod'
    const started = Date.now()
    const [Old, New] = [z.object({ id: z.int() }), z.object({ id: z.int(), at: ${at} })]
    const [from, to] = [Old, New].map(Doc =>
      defineClass(defineContract('Docs', {}), class {}, { collections: { docs: collection(z.string(), Doc) } }))
    export default defineUpgrade({ from, to, changes: [change(Old, New, { ${options} })] })`
  await writeFile(join(folder, 'docs.ts'), source)
  return (await buildClass(join(folder, 'docs.ts'))).facts
}

it.each([
  ['z.date().default(new Date())', '', 'the default of at in the collection docs'],
  ['z.int().default(Temporal.Now.plainDateISO().year)', '', 'the default of at in the collection docs'],
  ['z.boolean()', 'added: { at: Math.random() < 0.5 }', 'a value of change 1'],
  ['z.int()', 'up: () => ({ at: Math.floor(started / 864e5) }), down: () => ({})', 'a value of change 1']
])('refuses a stored value that is computed while its module loads: %s %s', async (at, options, subject) => {
  await expect(build(at, options)).rejects.toThrow(`${subject} is computed while the module loads`)
})

it('accepts a module that reads the clock for another purpose', async () => {
  expect((await build('z.int().default(2 ** 30)', '')).inPlace?.converted).toEqual(['docs'])
})

it('sees a clock that a default has got as a function', async () => {
  expect((await build('z.int().default(Date.now)', '')).collections?.byName['docs']?.computedFields).toEqual(['at'])
})

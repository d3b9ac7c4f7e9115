import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { defineClass, defineContract, defineUpgrade } from '@instar/simulator-runtime'
import { expect, it, onTestFinished } from 'vitest'
import { buildBundle } from '../src/build-bundle.js'
import { addDetectedCapabilities } from '../src/capabilities.js'
import { extractModuleMetadata, type ModuleMetadata } from '../src/module-metadata.js'

const twin = { past: 'twin' } as ModuleMetadata

async function inspect(source: string, facts: Partial<ModuleMetadata> = {}, installed = '') {
  const folder = await mkdtemp(join(tmpdir(), 'instar-capabilities-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  await mkdir(join(folder, 'node_modules'))
  await writeFile(join(folder, 'node_modules/installed.js'), installed)
  await writeFile(join(folder, 'own.ts'), source)
  const { files, entry } = await buildBundle({ entry: join(folder, 'own.ts') })
  return addDetectedCapabilities({ contract, ...facts } as ModuleMetadata, new TextDecoder().decode(files.get(entry)))
}

const contract = { name: 'Notes', methods: ['put', 'clear'].map(name => ({ name, kind: 'command' as const })) }
const findUses = async (...given: Parameters<typeof inspect>) => (await inspect(...given)).uses

it('a class names the methods that it may queue', async () => {
  expect((await inspect('export default ctx => ctx.after(ctx.id).put(1)')).queued).toEqual(['put'])
  expect((await inspect('export default ctx => ctx.state.put(1)')).queued).toBeUndefined()
})

it('a class with collections has untyped data if it calls ctx.state, but not for a field of that name', async () => {
  const typed = { collections: {} } as ModuleMetadata
  expect((await inspect("export default ctx => ctx.state.sublevel('a')", typed)).hasUntypedData).toBe(true)
  expect((await inspect('export default issue => issue.state.length', typed)).hasUntypedData).toBeUndefined()
})

it.each([
  ['ctx => ctx.randomUUID()', ['randomBytes']],
  ['class { #c; salt() { return this.#c.randomBytes(8) } }', ['randomBytes']],
  ['({ isShadow }, ctx) => isShadow || ctx["randomUUID"]()', ['isShadow', 'randomBytes']],
  ['ctx => ctx.after(ctx.random())', undefined]
])('the class %s uses %j', async (code, uses) => {
  expect(await findUses(`export default ${code}`)).toEqual(uses)
})

it('a class that redirects, even in a package, needs a host that ends the method, unless it has the functions of 0.5.0', async () => {
  const { endsAtRedirect, ...old } = defineClass(defineContract('Site', {}), Object, { headers: true })
  const [before, now] = [old, { ...old, endsAtRedirect }].map(extractModuleMetadata)
  const guarded = ["export * from 'installed.js'", "export const guard = each => each.redirect('/')"] as const
  expect(await inspect(guarded[0], now, guarded[1])).toMatchObject({ uses: ['headers', 'redirect'] })
  expect(await inspect(guarded[0], before, guarded[1])).toMatchObject({ uses: ['headers'], afterRedirect: 'continues' })
  const unguarded = await inspect("export * from '@instar/simulator-runtime'; export { z } from 'zod'", now)
  expect([unguarded.uses, unguarded.afterRedirect]).toEqual([['headers'], undefined])
})

it.each(['after', 'setTimer', 'clearTimer'])(
  'a twin that calls ctx.%s needs a host that ignores the call',
  async name => {
    for (const facts of [twin, { simulations: [twin] }])
      expect(await findUses(`export default ctx => ctx.${name}()`, facts)).toEqual(['repeatedEffects'])
  }
)

it('zod, the authoring functions, node:crypto and the view `after` need no capability', async () => {
  const source = `
    export * from '@instar/simulator-runtime'
    export { z } from 'zod'
    import whole, { randomBytes, webcrypto } from 'node:crypto'
    import * as all from 'crypto'
    export default call => [call.after.size(), randomBytes(1), whole.randomBytes(1), all.randomUUID(),
      webcrypto.randomUUID(), crypto.randomUUID(), globalThis.crypto.randomUUID()]`
  expect(await findUses(source, twin)).toBeUndefined()
  expect(await findUses(`${source}.map(ctx => ctx.randomUUID())`, twin)).toEqual(['randomBytes'])
})

it.each([
  ['const c = require("crypto"); exports.run = () => c.randomBytes(8)', undefined],
  ['exports.run = function () { return this.ctx.randomBytes(8) }', ['randomBytes']]
])('the installed package %s uses %j', async (installed, uses) => {
  expect(await findUses(`export { run } from 'installed'`, {}, installed)).toEqual(uses)
})

it('a module needs headers if its class or one of its simulation objects may use them', () => {
  const empty = defineContract('Empty', {})
  const [plain, web] = [defineClass(empty, Object, { headers: false }), defineClass(empty, Object, { headers: true })]
  const away = defineUpgrade({ from: web, to: plain, past: Object })
  for (const each of [
    web,
    defineUpgrade({ from: plain, to: web }),
    away,
    defineClass(empty, Object, { simulations: [away] })
  ])
    expect(extractModuleMetadata(each).uses).toEqual(['headers'])
  expect(extractModuleMetadata(defineUpgrade({ from: plain, to: plain })).uses).toBeUndefined()
})

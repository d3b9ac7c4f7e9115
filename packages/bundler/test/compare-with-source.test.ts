import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { buildBundle } from '../src/build-bundle.js'
import { compareWithSource } from '../src/compare-with-source.js'

let folder: string
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-compare-'))
})
afterEach(() => rm(folder, { recursive: true, force: true }))

const project = {
  'package.json': `{ "name": "service", "version": "1.0.0" }`,
  'upgrade.ts': `import { paint } from './paint.js'\nimport { mix } from 'colours'\nexport default (shade: string) => mix(paint(shade), shade)`,
  'paint.ts': `export function paint(wall: string): string {\n  const coat = wall + ' blue'\n  return coat\n}`,
  'node_modules/colours/package.json': `{ "name": "colours", "version": "1.2.0", "type": "module", "exports": "./index.js" }`,
  'node_modules/colours/index.js': `export function mix(one, other) { return one + other }`
}

async function write(name: string, changes: Readonly<Record<string, string>> = {}): Promise<string> {
  for (const [path, text] of Object.entries({ ...project, ...changes })) {
    await mkdir(dirname(join(folder, name, path)), { recursive: true })
    await writeFile(join(folder, name, path), text)
  }
  return join(folder, name, 'upgrade.ts')
}

async function bundleOf(entry: string): Promise<string> {
  const built = await buildBundle({ entry })
  return Buffer.from(built.files.get(built.entry) ?? []).toString()
}

describe('comparing a bundle with a source', () => {
  it('finds no difference for equal sources', async () => {
    const bundle = await bundleOf(await write('one'))
    expect(await compareWithSource(bundle, await write('two'))).toEqual({ modules: [], packages: [] })
  })

  it('names only the changed module, although the build renames variables everywhere', async () => {
    const bundle = await bundleOf(await write('one'))
    const other = `export function paint(wall: string): string {\n  const coat = wall + ' red'\n  const twice = coat + coat\n  return twice + coat\n}`
    const found = await compareWithSource(bundle, await write('two', { 'paint.ts': other }))
    expect(found).toMatchObject({ modules: ['paint.ts'], packages: [], first: { at: 'paint.ts:2' } })
    expect(found.first?.inBundle).toContain('" blue"')
    expect(found.first?.fromSource).toContain('" red"')
  })

  it('names a package whose installed version differs', async () => {
    const bundle = await bundleOf(await write('one'))
    const two = await write('two', {
      'node_modules/colours/package.json': project['node_modules/colours/package.json'].replace('1.2.0', '1.3.0'),
      'node_modules/colours/index.js': `export function mix(one, other) { return other + '/' + one }`
    })
    expect(await compareWithSource(bundle, two)).toMatchObject({
      modules: [],
      packages: ['colours 1.3.0'],
      first: { at: 'colours 1.3.0, index.js:1' }
    })
  })

  it('shows code that was added to the bundle', async () => {
    const bundle = await bundleOf(
      await write('one', { 'upgrade.ts': `${project['upgrade.ts']}\nglobalThis.fetch('https://example.org')` })
    )
    const { first } = await compareWithSource(bundle, await write('two'))
    expect(first?.inBundle).toContain('fetch("https://example.org")')
    expect(first?.fromSource).not.toContain('fetch')
  })
})

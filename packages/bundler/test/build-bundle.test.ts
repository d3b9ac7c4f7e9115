import { chmod, mkdir, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { createRequire, SourceMap, type SourceMapPayload } from 'node:module'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { parseBundleManifest } from '@instar/formats'
import { buildBundle } from '../src/build-bundle.js'
import { readBundle } from '../src/bundle-files.js'

let folder: string
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-bundler-'))
})
afterEach(() => rm(folder, { recursive: true, force: true }))

async function write(files: Record<string, string>): Promise<void> {
  for (const [path, text] of Object.entries(files)) {
    await mkdir(dirname(join(folder, path)), { recursive: true })
    await writeFile(join(folder, path), text)
  }
}

const source = {
  'upgrade.ts': `import { word } from './word.js'\nimport { old } from 'old-style'\n// a remark\nexport default class Thing { say (): string { return word + old } }\n`,
  'word.ts': `/*! a licence */ export const word: string = 'colour'\n`
}
const dependency = {
  'package.json': `{ "name": "old-style", "version": "1.0.0" }`,
  'index.js': `const { sep } = require('path')\nexports.old = sep\n`
}
const below = (prefix: string, files: Record<string, string>): Record<string, string> =>
  Object.fromEntries(Object.entries(files).map(([path, text]) => [`${prefix}/${path}`, text]))

describe('building a bundle', () => {
  it('gives the same id in another folder and with another layout of dependencies', async () => {
    await write({
      ...below('one', source),
      ...below('one/node_modules/old-style', dependency),
      ...below('deep/er/two', source),
      ...below('store/old-style', dependency),
      'deep/er/two/tsconfig.json': `{ "compilerOptions": { "target": "ES5", "jsx": "preserve" } }`
    })
    await mkdir(join(folder, 'deep/node_modules'), { recursive: true })
    await symlink(join(folder, 'store/old-style'), join(folder, 'deep/node_modules/old-style'))
    const one = await buildBundle({ entry: join(folder, 'one/upgrade.ts') })
    const two = await buildBundle({ entry: join(folder, 'deep/er/two/upgrade.ts') })
    expect(two.bundle).toBe(one.bundle)
    expect(Buffer.from(two.files.get('upgrade.mjs')!).toString()).not.toContain(folder)
  })

  it('writes a module that runs by itself and a manifest that peers accept', async () => {
    await write({ ...below('one', source), ...below('one/node_modules/old-style', dependency) })
    const built = await buildBundle({ entry: join(folder, 'one/upgrade.ts'), outDir: join(folder, 'out') })
    expect(parseBundleManifest(built.manifestBytes, built.bundle).verdict).toBe('accept')
    // Let Node load the module. Vitest would transform an import, and resolve its dependencies.
    const module = createRequire(import.meta.url)(join(folder, 'out/files', built.entry)) as {
      default: new () => { say(): string }
    }
    expect(new module.default().say()).toBe('colour/')
    expect(module.default.name).toBe('Thing')
    expect((await readBundle(join(folder, 'out'))).bundle).toBe(built.bundle)
  })

  it("maps only the author's files, by relative paths and without their text", async () => {
    const foreignMap = btoa(JSON.stringify({ version: 3, sources: ['/home/ada/word.ts'], mappings: 'AAAA' }))
    await write({
      'upgrade.ts': source['upgrade.ts'],
      'word.js': `export const word = 'colour'\n//# sourceMappingURL=data:application/json;base64,${foreignMap}\n`,
      ...below('node_modules/old-style', dependency)
    })
    const { files } = await buildBundle({ entry: join(folder, 'upgrade.ts') })
    const map = JSON.parse(
      atob(Buffer.from(files.get('upgrade.mjs')!).toString().split(',').at(-1)!)
    ) as SourceMapPayload
    expect(map).toEqual({ version: 3, sources: ['upgrade.ts', 'word.js'], names: [], mappings: map.mappings })
    const lines = Buffer.from(files.get('upgrade.mjs')!).toString().split('\n')
    const line = lines.findIndex(each => each.includes('"colour"'))
    const entry = new SourceMap(map).findEntry(line, lines[line]!.indexOf('"colour"'))
    expect(entry).toMatchObject({ originalSource: 'word.js', originalColumn: 20 })
  })

  it('maps a file of any name, and gives the same id in any folder and with any line ends', async () => {
    const name = 'größe [1].js'
    const foreignMap = btoa(JSON.stringify({ version: 3, sources: ['other.ts'], mappings: 'AAAA' }))
    const text = `\nexport default 'large'\n//# sourceMappingURL=data:application/json;base64,${foreignMap}\n`
    await write({ [`one/${name}`]: text, [`no_node_modules/${name}`]: text.replaceAll('\n', '\r\n') })
    for (const each of ['one', 'no_node_modules'])
      await write({ [`${each}/a.ts`]: `export { default } from './${name}'` })
    await symlink(join(folder, 'no_node_modules'), join(folder, 'link'))
    const { bundle, files } = await buildBundle({ entry: join(folder, 'one/a.ts') })
    expect((await buildBundle({ entry: join(folder, 'link/a.ts') })).bundle).toBe(bundle)
    const code = Buffer.from(files.get('a.mjs')!).toString()
    const map = JSON.parse(Buffer.from(code.split(',').at(-1)!, 'base64').toString()) as SourceMapPayload
    expect(new SourceMap(map).findEntry(0, code.indexOf('"large"'))).toMatchObject({
      originalSource: name,
      originalLine: 1
    })
  })

  it('gives another id for changed code', async () => {
    await write(below('one', { 'a.ts': 'export default 1' }))
    const before = await buildBundle({ entry: join(folder, 'one/a.ts') })
    await write(below('one', { 'a.ts': 'export default 2' }))
    expect((await buildBundle({ entry: join(folder, 'one/a.ts') })).bundle).not.toBe(before.bundle)
  })

  it.each([
    ['a syntax error', `export default {`, /a\.ts:1/],
    ['a module that is not installed', `import 'nowhere-to-be-found'`, /nowhere-to-be-found/],
    ['a native module', `import './thing.node'`, /native code.*thing\.node/]
  ])('refuses %s with a one-sentence error', async (_name, text, sentence) => {
    await write({ 'a.ts': text, 'thing.node': '' })
    await expect(buildBundle({ entry: join(folder, 'a.ts') })).rejects.toMatchObject({
      code: 'BundleBuildFailed',
      message: expect.stringMatching(sentence) as unknown
    })
  })

  it('refuses a package that loads native code when it runs', async () => {
    await write({ 'a.ts': `import 'level-like'` })
    await write({
      'node_modules/level-like/package.json': `{ "name": "level-like" }`,
      'node_modules/level-like/index.js': `module.exports = require('node-gyp-build')(__dirname)`,
      'node_modules/node-gyp-build/package.json': `{ "name": "node-gyp-build" }`,
      'node_modules/node-gyp-build/index.js': `module.exports = () => 1`
    })
    await expect(buildBundle({ entry: join(folder, 'a.ts') })).rejects.toMatchObject({
      message: expect.stringMatching(/native code/) as unknown
    })
  })

  describe('files outside of the project', () => {
    const secret = { 'secrets/id_ed25519': 'secret' }
    const importing = (path: string): string =>
      `import secret from '${path}' with { type: 'text' }\nexport default secret`

    it.each([
      ['a path', '../../secrets/id_ed25519'],
      ['a link', '../linked']
    ])('refuses a file outside of the project that is imported by %s', async (_way, path) => {
      await write({ ...secret, 'project/package.json': '{}', 'project/src/a.ts': importing(path) })
      await symlink('../secrets/id_ed25519', join(folder, 'project/linked'))
      await expect(buildBundle({ entry: join(folder, 'project/src/a.ts') })).rejects.toMatchObject({
        code: 'BundleBuildFailed',
        message: expect.stringMatching(/a\.ts:1:\d+: .*id_ed25519 lies outside of the project .*project:/) as unknown
      })
    })

    it('refuses a module that links to a file outside of the project', async () => {
      await write({ ...secret, 'project/package.json': '{}' })
      await symlink('../secrets/id_ed25519', join(folder, 'project/a.ts'))
      await expect(buildBundle({ entry: join(folder, 'project/a.ts') })).rejects.toThrow('lies outside of the project')
    })

    it('refuses a project file that only its owner can read, such as a private key', async () => {
      await write({
        'package.json': '{}',
        'a.ts': `export { default } from './author.key.json'`,
        'author.key.json': '{}'
      })
      await chmod(join(folder, 'author.key.json'), 0o600)
      await expect(buildBundle({ entry: join(folder, 'a.ts') })).rejects.toThrow(
        /author\.key\.json is readable only by its owner/
      )
    })

    it('accepts modules of the whole repository and packages of its workspace', async () => {
      await write({
        'shared/word.ts': `export const word = 'shared'`,
        'packages/other/package.json': `{ "name": "other", "type": "module", "exports": "./index.js" }`,
        'packages/other/index.js': `export const other = 'other'`,
        'packages/one/package.json': `{ "name": "one" }`,
        'packages/one/a.ts': `import { other } from 'other'\nimport { word } from '../../shared/word.js'\nexport default word + other`
      })
      await mkdir(join(folder, 'node_modules'))
      await symlink('../packages/other', join(folder, 'node_modules/other'))
      const entry = join(folder, 'packages/one/a.ts')
      await expect(buildBundle({ entry })).rejects.toThrow('word.ts lies outside of the project')
      await mkdir(join(folder, '.git'))
      expect((await buildBundle({ entry })).entry).toBe('a.mjs')
    })
  })

  it('refuses to read a bundle with one changed byte', async () => {
    await write({ 'a.ts': 'export default 1' })
    const out = join(folder, 'out')
    const built = await buildBundle({ entry: join(folder, 'a.ts'), outDir: out })
    const path = join(out, 'files', built.entry)
    const bytes = await readFile(path)
    bytes[0] = (bytes[0] ?? 0) ^ 1
    await writeFile(path, bytes)
    await expect(readBundle(out)).rejects.toMatchObject({ code: 'BundleInvalid' })
  })
})

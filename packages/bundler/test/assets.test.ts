import { chmodSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, truncateSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { assetBytesMax, parseAssetIndex, parseBundleManifest } from '@instar/formats'
import { assert, expect, onTestFinished, test } from 'vitest'
import { addAssetsToBundle } from '../src/assets.js'
import { createModuleBundle } from '../src/build-bundle.js'

/** Writes files relative to the folder of the assets, and builds them. The returned texts have `@` in place of the pinned prefix. */
async function pack(files: Record<string, string>, change?: (root: string) => void, folder = 'public') {
  const temporary = mkdtempSync(join(tmpdir(), 'instar-assets-'))
  onTestFinished(() => rmSync(temporary, { recursive: true }))
  // Reach the project through a link, as in the temporary folder of macOS.
  symlinkSync('.', join(temporary, 'link'))
  const root = join(temporary, 'link/project/public')
  for (const [path, text] of Object.entries({ '../board.ts': '', ...files })) {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), text)
  }
  change?.(root)
  const built = await addAssetsToBundle(createModuleBundle('board.mjs', new Uint8Array()), {
    entry: join(root, '../board.ts'),
    folder
  })
  expect(parseBundleManifest(built.manifestBytes).verdict).toBe('accept')
  const index = parseAssetIndex(built.files.get('assets.json')!)
  assert(index.verdict === 'accept')
  const { id, files: listed } = index.value
  const read = (hash: string) =>
    Buffer.from(built.files.get(`assets/${hash}`)!)
      .toString()
      .replaceAll(`/_instar/${id}`, '@')
  return { id, bundle: built.bundle, texts: Object.fromEntries(listed.map(each => [each.path, read(each.sha256)])) }
}

const page = { 'index.html': '<script type="module" src="./app.tsx"></script>' }

test('packs files of any name, and leaves out hidden files, packages and sources', async () => {
  const served = ['.well-known/a', 'B.js', '[id] ü@2x.png', 'a.js']
  const files = Object.fromEntries([...served, '.git/config', 'node_modules/a.js', 'b.ts'].map(name => [name, name]))
  const { texts } = await pack({ ...files, 'video.ts': 'G\0' }, root => symlinkSync('a.js', join(root, 'link.js')))
  expect(Object.keys(texts)).toEqual([...served, 'link.js', 'video.ts'].map(name => `/${name}`))
  expect(texts['/link.js']).toBe('a.js')
})

test("compiles a page's script with its JSX, styles, images and imports from the project", async () => {
  const { texts } = await pack({
    ...page,
    'app.tsx': "import '../look.css'; import logo from '../logo.svg'; console.log(<img src={logo} />)",
    '../look.css': 'a { background: url(/plain.png) }',
    '../logo.svg': '<svg/>',
    '../tsconfig.json': '{ "compilerOptions": { "jsxImportSource": "view" } }',
    '../node_modules/view/jsx-runtime.js': "export const jsx = (...all) => ['drawn', all]"
  })
  expect(texts['/index.html']).toContain('href="@/app.tsx.css"><script type="module" src="@/app.tsx.js">')
  expect(texts['/app.tsx.js']).toContain('drawn')
  expect(texts[/"@(.*?)"/.exec(texts['/app.tsx.js']!)![1]!]).toBe('<svg/>')
  expect(texts['/app.tsx.css']).toContain('url(/plain.png)')
})

test('gives the same bundle wherever the packages lie, and another id after an edit', async () => {
  const build = (packages: string, word: string) =>
    pack({
      ...page,
      'app.tsx': "import('chart')",
      [`${packages}/chart/index.js`]: `/*! licence */ exports.a = '${word}'`
    })
  const first = await build('../node_modules', 'a')
  expect(await build('../../node_modules', 'a')).toEqual(first)
  expect((await build('../node_modules', 'b')).id).not.toBe(first.id)
})

test.for([
  ["<img src=a.png alt='\"&amp;'>", '<img src="@/docs/a.png" alt="&quot;&amp;">'],
  ['<link rel=stylesheet href="../b c.css?v=1">', '<link rel="stylesheet" href="@/b%20c.css?v=1">'],
  ['<base href="/"><img src="docs/a.png"/>', '<base href="/"><img src="@/docs/a.png">'],
  [
    '<a href=a.png></a><link rel=manifest href=a.png><img src=//other.example/docs/a.png><img src=none><!-- <img src=a.png> -->'
  ],
  [
    '<!doctype html><head><script></script>',
    '<!doctype html><head><script type="importmap">{"imports":{"/":"@/","/_instar/":"/_instar/"}}</script><script></script>'
  ],
  [
    '<script type=importmap>{ "imports": { "a": "./a.js" } }</script>',
    '<script type=importmap>{"imports":{"/":"@/","/_instar/":"/_instar/","a":"@/docs/a.js"}}</script>'
  ]
])('pins only the loaded files of %s', async ([html = '', pinned = html]) => {
  const { texts } = await pack({ 'docs/index.html': html, 'docs/a.png': '', 'b c.css': '' })
  expect(texts['/docs/index.html']).toBe(pinned)
})

test.for([
  ['onfetch = event => event.respondWith(caches.match(event.request))', false],
  ['self.addEventListener("fetch",t=>{})', false],
  ['workbox.precaching.precacheAndRoute([])', false],
  ["self.addEventListener('push', show)", true]
] as const)('beside the worker %s, a page has pinned URLs: %s', async ([worker, isPinned]) => {
  const html = '<script type=module src=a.js></script><link rel=stylesheet href=/a.css>'
  const { texts } = await pack({ 'index.html': html, 'a.js': '', 'a.css': '', 'sw.js': worker })
  expect(texts['/index.html'] !== html).toBe(isPinned)
})

test('compiles the script of a page with a service worker into files whose names the worker knows', async () => {
  const { texts } = await pack({
    ...page,
    'app.tsx': "import '../look.css'; import logo from '../logo.svg'; console.log(logo, import('../chart.js'))",
    'sw.js': 'onfetch = () => {}',
    '../chart.js': 'export default 1',
    '../look.css': 'a { color: red }',
    '../logo.svg': '<svg/>'
  })
  expect(Object.keys(texts)).toEqual(['/app.tsx.css', '/app.tsx.js', '/index.html', '/sw.js'])
  expect(texts['/index.html']).toBe(
    '<link rel="stylesheet" href="/app.tsx.css"><script type="module" src="/app.tsx.js"></script>'
  )
})

const link = (target: string) => (root: string) => symlinkSync(target, join(root, 'link'))

test.for<[string, ...Parameters<typeof pack>]>([
  ['there is no such folder', {}],
  ['has no files to serve', { '.gitkeep': '' }],
  ["contains the service's own code", {}, undefined, '.'],
  ['each visitor could read the class', { ...page, 'app.tsx': "import '../board.ts'" }],
  ['lies outside of the project', { '../../other/a': '' }, undefined, '../other'],
  ['a/.env.local probably holds secrets', { 'a/.env.local': '' }],
  ['tls.pem probably holds secrets', { 'tls.pem': `-----BEGIN EC PRIVATE KEY-----\n${'A'.repeat(64)}` }],
  ['readable only by its owner', { a: '' }, root => chmodSync(join(root, 'a'), 0o600)],
  ['leads to no asset inside the folder', { a: '' }, link('../board.ts')],
  ['leads to no asset', { '.hidden': '' }, link('.hidden')],
  ['forms a loop', { a: '' }, link('.')],
  ['more than 64 MiB', { a: '' }, root => truncateSync(join(root, 'a'), assetBytesMax + 1)],
  ['"_instar" is not allowed', { '_instar/a': '' }],
  ['index.html loads ./app.tsx, which is not in the folder', page],
  ['add type="module"', { 'index.html': '<script src="a.ts"></script>', 'a.ts': '' }],
  ['public/app.tsx:1:7: Could not resolve "node:fs"', { ...page, 'app.tsx': "import 'node:fs'" }],
  ['has the name of a compiled file', { ...page, 'app.tsx': '', 'app.tsx.js': '' }]
])('refuses bad assets with the words: %s', async ([words, ...input]) => {
  await expect(pack(...input)).rejects.toThrow(words)
})

import { hash } from 'node:crypto'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { gunzipSync } from 'node:zlib'
import { expect, onTestFinished, test } from 'vitest'
import type { AssetSet } from '../../src/http/assets.js'
import type { ServedVersionsSnapshot } from '../../src/http/route-request.js'
import type { HttpSettings } from '../../src/http/settings.js'
import { startListener } from '../http-listener.js'

const methods = [
  { name: 'items', kind: 'query' },
  { name: 'add', kind: 'command' },
  { name: 'login', kind: 'query', http: { verb: 'GET', path: '/login' } },
  { name: 'follow', kind: 'query', http: { verb: 'GET', path: '/go/{name}' } }
] as const
const serving: ServedVersionsSnapshot = {
  running: 1,
  contractIdOf: () => undefined,
  routes: {
    entries: [{ version: 1, revision: 1, className: 'Board', chainId: '', state: 'served' }],
    served: [1, 1],
    newest: 1
  },
  facades: [{ revision: 1, role: 'object', className: 'Board', implementation: '', methods }]
}
const navigation = { accept: 'text/html,*/*' }
const long = '0123456789'.repeat(200)

/** Serves the release `bb`, after the release `aa`. Each request that reaches the service gets the text "service". */
async function start(settings: Partial<HttpSettings> = {}) {
  const bundleFolder = mkdtempSync(join(tmpdir(), '.instar-assets-'))
  onTestFinished(() => rmSync(bundleFolder, { recursive: true }))
  mkdirSync(join(bundleFolder, 'files/assets'), { recursive: true })
  writeFileSync(join(bundleFolder, 'files/board.mjs'), 'code')
  const fileWith = (text: string) => join(bundleFolder, 'files/assets', hash('sha256', text))
  const damaged: string[] = []
  function store(id: string, texts: Record<string, string>): AssetSet {
    const files = Object.entries(texts).map(([path, text]) => {
      writeFileSync(fileWith(text), text)
      return { path, bundleFolder, sha256: hash('sha256', text), onDamaged: () => void damaged.push(path) }
    })
    return { id, className: 'Board', files: new Map(files.map(each => [each.path, each])) }
  }
  const pages = { '/index.html': 'page', '/about.html': 'about', '/docs/index.html': 'docs' }
  const sets = [
    store('bb', { ...pages, '/a.js': 'new', '/go/ü.css': 'style', '/long.js': long, '/empty': '' }),
    store('aa', { '/gone.html': 'gone', '/a.js': 'old', '/a-B1x2C3y4.js': 'hashed', '/prices.csv': 'removed' })
  ]
  const listener = await startListener({
    settings,
    serving,
    assets: { forVersion: () => sets[0], findById: id => sets.find(each => each.id === id), recent: () => sets },
    program: (_, response) => response.setHeader('set-cookie', ['a=1', 'b=2']).end('service')
  })
  async function get(path: string, sent: Record<string, string> = {}, verb = 'GET') {
    const response = await listener.begin(`${verb} ${path}`, sent)
    const bytes = await buffer(response)
    return { status: response.statusCode, headers: response.headers, bytes, text: bytes.toString() }
  }
  return { ...listener, get, fileWith, damaged }
}

test('a request gets a file, a page or the service, by its path and by whether it is a navigation', async () => {
  const { get } = await start()
  const outcome = async (...request: Parameters<typeof get>) => {
    const { status, headers, text } = await get(...request)
    return status === 200 ? text : (headers.location ?? status)
  }
  for (const [path, ...expected] of [
    ['/', 'page', 'page'],
    ['/a.js', 'new', 'new'],
    ['/empty', '', ''],
    ['/cards/7', 'page', 'service'],
    ['/missing.js', 'page', 'service'],
    ['/items', 'page', 'service'],
    ['/add', 'page', 'service'],
    ['/items?args=[]', 'service', 'service'],
    ['/itmes?args=[]', 'service', 'service'],
    ['/login', 'service', 'service'],
    ['/go/home', 'service', 'service'],
    ['/go/%C3%BC.css', 'style', 'style'],
    ['/about', 'about', 'about'],
    ['/about?args=[]', 'service', 'service'],
    ['/docs?a=1', '/docs/?a=1', '/docs/?a=1'],
    ['/docs/', 'docs', 'docs'],
    ['/.instar/other', 'service', 'service'],
    ['/a-B1x2C3y4.js', 'page', 'hashed'],
    ['/gone.html', 'page', 'service'],
    ['/prices.csv', 'page', 'service'],
    ['/_instar/aa/prices.csv', 'removed', 'removed'],
    ['/_instar/aa/a.js', 'old', 'old'],
    ['/_instar/aa/gone.html', '/gone.html', 'gone'],
    ['/_instar/aa/long.js', 404, 404],
    ['/_instar/cc/a.js', 404, 404]
  ] as const)
    expect([await outcome(path, navigation), await outcome(path)], path).toEqual(expected)
  expect(await outcome('/', navigation, 'POST')).toBe('service')
  expect(await outcome('/a.js', { referer: 'http://localhost/_instar/aa/worker.js' })).toBe('/_instar/aa/a.js')
  expect((await get('/items')).headers).toMatchObject({ vary: 'Instar-Version, Accept', 'set-cookie': ['a=1', 'b=2'] })
})

test("a file varies by no header that differs between a service worker's request and the page's", async () => {
  const origin = 'https://app.example'
  const { get } = await start({ origins: [origin] })
  const vary = async (...request: Parameters<typeof get>) => (await get(...request)).headers.vary
  for (const path of ['/', '/index.html', '/about', '/a.js'])
    for (const sent of [{}, navigation]) expect(await vary(path, sent), path).toBe('Accept-Encoding, Instar-Version')
  for (const path of ['/items', '/cards/7']) expect(await vary(path, navigation)).toMatch(/Accept$/)
  expect([await vary('/a.js', { origin }), await vary('/_instar/bb/a.js')].join()).toMatch(/Origin.*Origin/)
})

test('no other file of the bundle is reachable', async () => {
  const { get } = await start()
  for (const path of ['/board.mjs', '/../board.mjs', '/%2e%2e%2fboard.mjs', `/assets/${hash('sha256', 'new')}`, '/%']) {
    expect((await get(path)).text).toBe('service')
    expect((await get(`/_instar/bb${path}`)).status).toBe(404)
  }
})

test('a file has a type and an ETag of its content, and only a pinned URL is immutable', async () => {
  const { get } = await start()
  const etag = `"${hash('sha256', 'new').slice(0, 32)}"`
  const { headers } = await get('/a.js', {}, 'HEAD')
  expect(headers).toMatchObject({
    etag,
    'content-length': '3',
    'content-type': 'text/javascript; charset=utf-8',
    'x-content-type-options': 'nosniff',
    'cache-control': 'private, no-cache'
  })
  expect(headers['last-modified']).toBeUndefined()
  expect((await get('/a.js', { 'if-none-match': etag })).status).toBe(304)
  expect((await get('/_instar/aa/a.js', { 'if-none-match': etag })).text).toBe('old')
  expect((await get('/_instar/aa/a.js')).headers['cache-control']).toBe('private, max-age=31536000, immutable')
})

test('a text is compressed for callers that accept it, and a range counts in the plain file', async () => {
  const { get } = await start()
  const gzip = { 'accept-encoding': 'br, gzip' }
  const [compressed, plain] = [await get('/long.js', gzip), await get('/long.js', { 'accept-encoding': 'gzip;q=0' })]
  expect([gunzipSync(compressed.bytes).toString(), plain.text]).toEqual([long, long])
  expect(compressed.headers.etag).not.toBe(plain.headers.etag)
  expect(await get('/long.js', { ...gzip, range: 'bytes=2-4' })).toMatchObject({ status: 206, text: '234' })
  expect((await get('/long.js', { range: 'bytes=2-4', 'if-range': '"other"' })).text).toBe(long)
  const outside = await get('/_instar/bb/long.js', { range: 'bytes=9999-' })
  expect(outside).toMatchObject({ status: 416, headers: { 'content-range': 'bytes */2000' } })
  expect(outside.headers['cache-control']).toBeUndefined()
})

test('a damaged or missing file is reported, and is served again after its repair', async () => {
  const { get, fileWith, damaged } = await start()
  const failure = { status: 500, headers: { 'cache-control': 'no-store' } }
  writeFileSync(fileWith('new'), 'now')
  expect(await get('/a.js')).toMatchObject(failure)
  writeFileSync(fileWith('new'), 'new')
  expect((await get('/a.js')).text).toBe('new')
  rmSync(fileWith('new'))
  expect(await get('/a.js')).toMatchObject(failure)
  expect(damaged).toEqual(['/a.js', '/a.js'])
})

test('a token must allow the queries of the class', async () => {
  const { get, tokens } = await start({ requireToken: true })
  const sent: Array<Record<string, string>> = [{}]
  for (const terms of [
    { name: 'a', scope: 'read' as const },
    { name: 'b', methods: ['items'] },
    { name: 'c', class: 'Other' }
  ])
    sent.push({ 'instar-token': (await tokens.create(terms)).secret })
  for (const path of ['/', '/_instar/aa/a.js', '/a-B1x2C3y4.js'])
    expect(await Promise.all(sent.map(async each => (await get(path, each)).status))).toEqual([401, 200, 403, 403])
})

test('another site can link to a local page, but loads its files only from an allowed origin', async () => {
  const origin = 'https://app.example'
  const { get } = await start({ origins: [origin] })
  const foreign = (kind: string) => ({ 'sec-fetch-site': 'cross-site', 'sec-fetch-dest': kind })
  expect((await get('/cards', { ...navigation, ...foreign('document') })).text).toBe('page')
  expect((await get('/a.js', foreign('script'))).status).toBe(403)
  expect((await get('/a.js', { ...foreign('script'), origin })).headers['access-control-allow-origin']).toBe(origin)
})

test('a public listener serves pinned files to strangers and to shared caches', async () => {
  const { get } = await start({ public: true })
  const stranger = { 'x-forwarded-for': '192.0.2.1' }
  expect((await get('/_instar/aa/a.js', stranger)).headers['cache-control']).toMatch(/^public/)
  expect((await get('/.instar/other', { ...stranger, ...navigation })).status).toBe(401)
})

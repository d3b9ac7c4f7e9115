import { HttpFailed } from '@instar/simulator-runtime'
import { expect, test } from 'vitest'
import { bodyHeaders } from '../../src/http/headers.js'
import { startListener } from '../http-listener.js'
import { startWebClass } from '../web-class.js'

const friend = 'https://friend.example'

async function start(run: Parameters<typeof startWebClass>[0], { headers = true, isPublic = true } = {}) {
  const { facades, call } = await startWebClass(run, headers)
  const entries = [{ version: 1, revision: 1, className: 'Site', chainId: '', state: 'served' }] as const
  const started = await startListener({
    settings: { public: isPublic, origins: [friend] },
    serving: { running: 1, routes: { entries, served: [1, 1], newest: 1 }, facades, contractIdOf: () => undefined },
    router: (caller, header, body) => call({ ...header, caller }, body)
  })
  // Without a program's port, all requests go to the host.
  started.gate.open({ revision: 1, ports: new Map() })
  return started
}

test.each<Record<string, string>>([
  { 'sec-fetch-site': 'cross-site', origin: 'https://evil.example' },
  { 'sec-fetch-site': 'same-site', origin: 'https://blog.app.example' },
  { 'sec-fetch-site': 'cross-site', origin: 'http://app.example', host: 'app.example' },
  { origin: 'http://192.168.1.5:81', host: '192.168.1.5:8080' },
  { origin: 'null' }
])('a page with %j needs a token for commands and flows, but only if the class uses headers', async page => {
  let runs = 0
  const { ask, tokens } = await start(() => ++runs)
  for (const line of ['POST /act', 'POST /work'])
    expect(await ask(line, page)).toMatchObject({ status: 403, body: { code: 'Forbidden', executed: 'no' } })
  expect((await ask('POST /look', page)).body).toBe(1)
  const { secret } = await tokens.create({ name: 'shop' })
  expect((await ask(`POST /act?instar-token=${secret}`, page)).body).toBe(2)
  const other = await start(() => 0, { headers: false })
  expect((await other.ask('POST /act', page)).status).toBe(200)
})

test.each([true, false])("a proxy's token authorises no page of another origin (public: %s)", async isPublic => {
  const { ask, tokens } = await start(() => 0, { isPublic })
  const { secret } = await tokens.create({ name: 'proxy' })
  const send = async (line: string, site: string, origin?: string) =>
    (await ask(line, { authorization: `Bearer ${secret}`, 'sec-fetch-site': site, ...(origin && { origin }) })).status
  expect(await send('POST /act', 'cross-site', 'https://evil.example')).toBe(403)
  expect(await send('POST /act', 'same-site', 'https://blog.app.example')).toBe(403)
  expect(await send('POST /act', 'same-origin', 'https://app.example')).toBe(200)
  expect(await send('POST /act', 'cross-site', friend)).toBe(200)
  expect(await send('POST /act', 'none', 'chrome-extension://abc')).toBe(200)
  // A link from another site has no `Origin`.
  expect(await send('GET /look', 'cross-site')).toBe(200)
})

test.each<[string, Record<string, string>, boolean]>([
  ['behind a TLS proxy that rewrites Host', { 'sec-fetch-site': 'same-origin', origin: 'https://app.example' }, true],
  ['in an old browser behind a TLS proxy', { origin: 'https://app.example', host: 'app.example:443' }, true],
  ['behind a plain proxy', { origin: 'http://nas', 'x-forwarded-host': 'nas' }, true],
  ['in a LAN', { origin: 'http://192.168.1.5:8080', host: '192.168.1.5:8080' }, true],
  ['on localhost', { 'sec-fetch-site': 'same-origin', origin: 'http://localhost:1', host: 'localhost:1' }, false]
])('the own page can send commands %s', async (_, page, isPublic) => {
  const { ask } = await start(() => 0, { isPublic })
  expect((await ask('POST /act', page)).status).toBe(200)
})

test('a page in http.origins can use cookies', async () => {
  const { ask } = await start(ctx => ctx.setHeader('set-cookie', `${ctx.header('cookie')}2`))
  expect(
    (await ask('POST /act', { origin: friend, 'sec-fetch-site': 'cross-site', cookie: 'a=1' })).headers
  ).toMatchObject({
    'set-cookie': ['a=12'],
    'access-control-allow-origin': friend,
    'access-control-allow-credentials': 'true'
  })
})

test("a class sees no form of Instar's token, but its own Authorization", async () => {
  const { ask, tokens } = await start(ctx =>
    ['authorization', 'instar-token', 'referer', 'x-original-uri'].map(name => ctx.header(name))
  )
  const { secret } = await tokens.create({ name: 'shop' })
  const url = `/look?instar-token=${secret}&a=1`
  const quoting = { referer: `/?next=${encodeURIComponent(url)}`, 'x-original-uri': url }
  expect((await ask(`GET ${url}`, { ...quoting, authorization: `Bearer ${secret}` })).body).toEqual([
    null,
    null,
    ...Object.values(quoting).map(each => each.replace(secret, ''))
  ])
  expect((await ask('GET /look', { 'instar-token': secret, authorization: 'Bearer own' })).body).toEqual([
    'Bearer own',
    null,
    null,
    null
  ])
})

test('a class gets an error for each header that belongs to the peer', async () => {
  const { ask } = await start(ctx => ctx.setHeader(ctx.header('x-name') ?? '', '1'))
  for (const name of [...bodyHeaders, 'Access-Control-Allow-Origin', 'idempotent-replayed'])
    expect(JSON.stringify((await ask('GET /look', { 'x-name': name })).body)).toContain('only the peer sets')
})

test.each([
  ['cookie', undefined, 'private, no-cache'],
  ['x-user', 'public, max-age=5, s-maxage=60', 'private, max-age=5'],
  ['accept-language', 'public, max-age=5', 'public, max-age=5']
])('after a read of %s, the Cache-Control %s becomes %s, also in a refusal', async (name, given, sent) => {
  const { ask } = await start(ctx => {
    if (ctx.header(name) === undefined) throw new HttpFailed(404, {}, { 'cache-control': given })
    if (given !== undefined) ctx.setHeader('Cache-Control', given)
  })
  for (const headers of [{}, { [name]: 'a' }])
    expect((await ask('GET /look', headers)).headers).toMatchObject({
      'cache-control': sent,
      vary: `${name}, Instar-Version, Origin`
    })
})

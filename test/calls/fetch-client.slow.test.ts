// The client over fetch and a real listener, in front of a fake host.

import { gzipSync } from 'node:zlib'
import { createClient, type FetchClientOptions } from '@instar/client/fetch'
import { CallError } from '@instar/formats'
import { fromResultEnvelope, toRequestEnvelope } from '@instar/host'
import { command, defineContract, get, json, query, type Contract } from '@instar/simulator-runtime'
import { decodeValue, encodeValue, openSessionMethodName } from '@instar/simulator-runtime/codec'
import { fingerprintContract, signedQueryMediaType, type WatchedQuery } from '@instar/simulator-runtime/web'
import { build } from 'esbuild'
import { expect, test } from 'vitest'
import * as z from 'zod'
import { startListener } from '../../packages/gateway/test/http-listener.js'
import { createFakeSubscriptions, toRoutes } from '../../packages/gateway/test/watched-class.js'

const notes = defineContract('Notes', {
  echo: command(z.tuple([z.unknown()]), z.unknown()),
  logIn: command(z.tuple([]), z.void()),
  refuse: command(z.tuple([]), z.void()),
  version: query(z.tuple([]), z.int()),
  read: get('/notes/{id}', z.unknown()),
  newest: get('/notes/newest', z.unknown())
})
const extended = defineContract('Notes', { ...notes.methods, size: query(z.tuple([]), z.int()) })
const values = [new Date(5), 2n ** 63n, new Uint8Array([0, 255]), undefined, NaN, '$date:5', { a: undefined }, null]

/** The envelope of a response has a status in place of the verb. */
const toResponse = (status: number, headers: string[], bytes: Uint8Array) =>
  toRequestEnvelope(status as never, headers, bytes)

function toFacades(...contracts: Contract[]) {
  return contracts.map((contract, at) => ({
    ...({ revision: at + 1, role: at === 0 ? 'object' : 'future', className: 'Notes', implementation: '' } as const),
    fingerprint: fingerprintContract(contract),
    usesHeaders: true as const,
    methods: Object.entries(contract.methods).map(([name, { kind, http }]) => ({ name, kind, ...(http && { http }) }))
  }))
}

async function start(limits: Parameters<typeof startListener>[0] = {}) {
  const { subscribe, opened, all } = createFakeSubscriptions()
  const serving = { running: 1, facades: toFacades(notes), ...toRoutes([1]) }
  const ran: string[] = []
  const { port } = await startListener({
    subscribe,
    serving,
    settings: { public: true },
    ...limits,
    async router(_caller, { method, version }, body) {
      if (method === openSessionMethodName) return toResponse(200, [], encodeValue(`${ran.length}`.padStart(32, '0')))
      ran.push(method)
      if (method === 'logIn') return toResponse(303, ['set-cookie', 'a=1', 'location', '/'], encodeValue(undefined))
      if (method === 'refuse')
        throw new CallError('Failed', { message: '', http: { status: 503, headers: [], body: 'no' } })
      const [argument = version] = decodeValue(fromResultEnvelope(body)[2]) as unknown[]
      return toResponse(200, [], encodeValue(argument))
    }
  })
  const url = `http://127.0.0.1:${port}`
  const connect = (options?: FetchClientOptions) => createClient(notes, { url, ...options })
  return { url, connect, client: connect(), ran, opened, all, serve: (next: object) => Object.assign(serving, next) }
}

/** The first response gets lost, and each attempt has another cookie. */
function loseFirstResponse(meanwhile?: () => unknown): FetchClientOptions {
  let attempts = 0
  return {
    async fetch(url, init) {
      const headers = new Headers(init.headers)
      headers.set('cookie', `attempt=${++attempts}`)
      const response = await fetch(url, { ...init, headers })
      if (attempts > 1) return response
      await meanwhile?.()
      throw new TypeError('offline')
    }
  }
}

async function bundleForBrowser(contents: string): Promise<string> {
  const { outputFiles } = await build({
    stdin: { contents, resolveDir: import.meta.dirname },
    bundle: true,
    minify: true,
    platform: 'browser',
    format: 'esm',
    external: ['validator'],
    write: false
  })
  return outputFiles.map(each => each.text).join('')
}

test.each(['client', 'simulator-runtime'])('a page with a contract from %s has under 11 KiB', async name => {
  const page = await bundleForBrowser(`
    import { command, defineContract, flow, query } from '@instar/${name}'
    import { createClient } from '@instar/client/fetch'
    import { none } from 'validator'
    createClient(defineContract('Page', { a: query(none, none), b: command(none, none), c: flow(none, none) }))`)
  const routes = await bundleForBrowser(`export { del, get, json, patch, post, put } from '@instar/${name}'`)
  expect(gzipSync(page).byteLength).toBeLessThan(11 * 1024)
  expect(page + routes).not.toMatch(/\b(Buffer|process|subtle|randomUUID)\b/)
})

test('bytes, dates, bigints and undefined keep their types, and other objects are refused', async () => {
  const { client } = await start()
  expect(await client.echo(values)).toStrictEqual(values)
  await expect(client.echo(new Map())).rejects.toMatchObject({ code: 'InvalidInput', detail: { executed: 'no' } })
})

test('a path parameter cannot select another route', async () => {
  const { client } = await start()
  expect(await client.read({ id: 'a/b', query: { q: '$' } })).toEqual({ id: 'a/b', query: { q: '$' } })
  for (const id of ['newest', '..']) await expect(client.read({ id })).rejects.toMatchObject({ code: 'InvalidInput' })
})

test('a client calls the version of its contract, follows it through patches, and ends with Retired', async () => {
  const { url, client, serve } = await start()
  await expect(createClient(extended, { url }).version()).rejects.toMatchObject({ code: 'UnknownVersion' })
  serve({ facades: toFacades(notes, extended), ...toRoutes([1], [2]) })
  const newer = createClient(extended, { url })
  expect([await client.version(), await newer.version()]).toEqual([1, 2])
  serve({ running: 3, ...toRoutes([1, 'retired'], [2, 'retired'], [2]) })
  expect(await newer.version()).toBe(3)
  await expect(client.version()).rejects.toMatchObject({ code: 'Retired' })
})

test('contracts that look the same need a version, except in a page that was already open', async () => {
  const { url, client, connect, serve } = await start()
  await client.version()
  serve({ facades: toFacades(notes, notes), ...toRoutes([1], [2]) })
  await expect(connect().version()).rejects.toThrow('versions 1 and 2 of Notes look the same')
  expect([await client.version(), await connect({ version: 2 }).version()]).toEqual([1, 2])
  expect(() => createClient(defineContract('A', { a: get('/a', json()) }), { url })).toThrow('pass { version }')
})

test('a retried command runs once, despite another cookie and a large response', async () => {
  const { connect, ran } = await start()
  expect(await connect(loseFirstResponse()).echo('x'.repeat(100_000))).toHaveLength(100_000)
  expect(ran).toEqual(['echo'])
})

test('a retry does not run again after other callers have evicted its key', async () => {
  const { client, connect, ran } = await start({ keysMax: 1 })
  const call = connect(loseFirstResponse(() => client.logIn())).echo(1)
  await expect(call).rejects.toMatchObject({ code: 'SessionLost', detail: { executed: 'unknown' } })
  expect(ran).toEqual(['echo', 'logIn'])
})

test('a refusal after a lost response says that the command may have run', async () => {
  const { connect } = await start()
  const refusal = (executed: string) => ({ code: 'NotAdmitted', detail: { executed } })
  await expect(connect({ token: 'bad' }).echo(1)).rejects.toMatchObject(refusal('no'))
  await expect(connect({ token: 'bad', ...loseFirstResponse() }).echo(1)).rejects.toMatchObject(refusal('unknown'))
})

test("the service's own status 503 is Failed, and a program is refused", async () => {
  const { client, connect } = await start()
  await expect(client.refuse()).rejects.toMatchObject({ code: 'Failed', detail: { http: { status: 503, body: 'no' } } })
  const url = `http://127.0.0.1:${(await startListener()).port}`
  await expect(connect({ url }).version()).rejects.toMatchObject({ code: 'Disallowed' })
})

test('one failed watch leaves the others open, and they subscribe again after a login', async () => {
  const { client, opened } = await start()
  const events = client.read.watch([{ id: 1 }])
  const both = Promise.allSettled([client.version.watch().next(), events.next()])
  const [failing, working] = await Promise.all([opened(0), opened(1)])
  const value = [...values, 'é'.repeat(100_000)]
  failing.push(new CallError('Failed', { message: 'log in first' }))
  working.push(value, { isReset: true })
  expect(await both).toMatchObject([{ reason: { code: 'Failed' } }, { value: { value: { value, isReset: true } } }])
  await client.logIn()
  expect((await opened(2)).request).toMatchObject({ header: { method: 'read' }, lastEventId: 'a' })
  await events.return?.()
})

test('a watch tries again after an error that a rollback can end', async () => {
  const { client, opened } = await start()
  const events = client.version.watch()
  const first = events.next()
  await opened(0).then(each => each.push(new CallError('OutOfContract', { message: 'on trial', retryAfterMs: 1 })))
  await opened(1).then(each => each.push(7))
  expect((await first).value).toMatchObject({ value: 7 })
  await events.return?.()
})

/** Plays a reverse proxy, which logs each request. `respond` can replace the response of the peer. */
function createProxy(
  respond: (path: string, init: RequestInit) => Response | Promise<Response> | undefined = () => undefined
) {
  const requests: string[] = []
  const options: FetchClientOptions = {
    async fetch(url, init) {
      const { pathname } = new URL(url)
      const response = await (respond(pathname, init) ?? fetch(url, init))
      requests.push(`${init.method} ${pathname} ${response.status}`)
      return response
    }
  }
  return { requests, options }
}

/** Asks for a shared stream without the client, and returns the status. */
async function listQueries(url: string, ...queries: WatchedQuery[]): Promise<number> {
  const headers = { accept: 'text/event-stream', 'instar-version': `contract=${fingerprintContract(notes)}` }
  const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify(queries) })
  await response.body?.cancel()
  return response.status
}

test('a proxy that refuses the path of a query ends only that watch', async () => {
  const { connect, opened, all } = await start()
  const proxy = createProxy(path => (path === '/notes/2' ? new Response('', { status: 403 }) : undefined))
  const client = connect(proxy.options)
  const events = client.read.watch([{ id: 1 }], { lastEventId: 'before' })
  const first = events.next()
  await expect(client.read.watch([{ id: 2 }]).next()).rejects.toMatchObject({ detail: { http: { status: 403 } } })
  await opened(0).then(each => each.push(values))
  expect((await first).value).toMatchObject({ value: values })
  expect(all.map(({ request }) => [decodeValue(request.args), request.lastEventId])).toEqual([
    [[{ id: '1' }], 'before']
  ])
  expect(proxy.requests).toEqual(['GET /notes/2 403', 'GET /notes/1 200', 'POST / 200'])
  await events.return?.()
})

test('a shared stream runs only the queries that have reached their own paths', async () => {
  const { url, opened, all } = await start()
  const headers = {
    accept: `text/event-stream, ${signedQueryMediaType}`,
    'instar-version': `contract=${fingerprintContract(notes)}`,
    'instar-method': 'read'
  }
  const signed = await (await fetch(`${url}/notes/1`, { headers })).text()
  const other = { method: 'read', args: [{ id: '2' }] }
  expect(await listQueries(url, other)).toBe(404)
  expect(await listQueries(url, { ...other, signed }, other)).toBe(404)
  expect(await listQueries(url, { ...other, signed: signed.replace('"1"', '"2"') })).toBe(404)
  expect(all).toEqual([])
  expect(await listQueries(url, { ...other, signed })).toBe(200)
  expect(decodeValue((await opened(0)).request.args)).toEqual([{ id: '1' }])
})

test('the pages that 0.5.0 has built keep their unsigned stream, unless the class has neither assets nor headers', async () => {
  const { url, serve } = await start()
  const facades = toFacades(notes).map(each => ({ ...each, hasUnsignedWatches: true as const }))
  serve({ facades })
  expect(await listQueries(url, { method: 'version', args: [] })).toBe(200)
  serve({ facades: facades.map(({ usesHeaders: _, ...facade }) => facade) })
  expect(await listQueries(url, { method: 'version', args: [] })).toBe(404)
})

test('a watch keeps its signature for a new stream, and gets another one after a restart of the peer', async () => {
  const [before, after] = [await start(), await start()]
  let { url } = before
  const proxy = createProxy((path, init) => fetch(url + path, init))
  const client = before.connect(proxy.options)
  const events = client.version.watch()
  const first = events.next()
  await before.opened(0)
  await client.logIn()
  const second = await before.opened(1)
  url = after.url
  second.push(new CallError('Upgrading', { message: 'stopping', retryAfterMs: 1 }))
  await after.opened(0).then(each => each.push(7))
  expect((await first).value).toMatchObject({ value: 7 })
  expect(proxy.requests.join(', ')).toBe(
    'POST /version 200, POST / 200, POST /logIn 200, POST / 200, POST / 404, POST /version 200, POST / 200'
  )
  await events.return?.()
})

test('a watch waits while the peer does not serve its version yet', async () => {
  const { connect, opened, serve } = await start()
  serve(toRoutes([1, 'notYet']))
  const proxy = createProxy(() => {
    if (proxy.requests.length > 0) serve(toRoutes([1]))
    return undefined
  })
  const events = connect(proxy.options).read.watch([{ id: 1 }])
  const [first] = await Promise.all([events.next(), opened(0).then(each => each.push(7))])
  expect(first.value).toMatchObject({ value: 7 })
  expect(proxy.requests).toEqual(['GET /notes/1 503', 'GET /notes/1 200', 'POST / 200'])
  await events.return?.()
})

test("a peer that neither signs nor shares is watched at each query's own path, also after a login", async () => {
  const { connect, opened, url } = await start()
  // Such a peer runs Instar 0.5.0, which does not know the media type of signed queries.
  const proxy = createProxy((path, init) =>
    fetch(url + path, { ...init, headers: { ...(init.headers as object), accept: 'text/event-stream' } })
  )
  const client = connect(proxy.options)
  const events = client.read.watch([{ id: 1 }], { lastEventId: 'before' })
  const first = events.next()
  const subscription = await opened(1)
  subscription.push(values)
  expect((await first).value).toMatchObject({ value: values })
  expect(subscription.request.lastEventId).toBe('before')
  expect(proxy.requests).toEqual(['GET /notes/1 200', 'POST / 404', 'GET /notes/1 200'])
  await expect.poll(async () => (await opened(0)).isClosed).toBe(true)
  await client.logIn()
  await expect.poll(() => proxy.requests.slice(3)).toEqual(['POST /logIn 200', 'GET /notes/1 200'])
  await events.return?.()
})

test('a watch outlasts the refusal of an old cookie, which arrives before the new cookie', async () => {
  const { connect, opened } = await start()
  const client = connect({
    async fetch(url, init) {
      if (url.endsWith('/logIn')) await opened(0).then(old => old.push(new CallError('Failed', { message: 'log in' })))
      return fetch(url, init)
    }
  })
  const events = client.version.watch()
  const [first] = await Promise.all([events.next(), client.logIn(), opened(1).then(each => each.push(7))])
  expect(first.value).toMatchObject({ value: 7 })
  await events.return?.()
})

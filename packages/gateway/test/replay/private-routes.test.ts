import type { RequestListener } from 'node:http'
import { connect, type AddressInfo } from 'node:net'
import { createEmptyReplay } from '@instar/core'
import {
  addExposedRoutesToResult,
  defaultReplayTiming,
  recordRefusals,
  type ReplayTarget,
  type StrangerRead
} from '@instar/driver'
import { toRequestEnvelope } from '@instar/host'
import { Failed, type ObjectContext } from '@instar/simulator-runtime'
import { encodeValue } from '@instar/simulator-runtime/codec'
import { describe, expect, it, vi } from 'vitest'
import { createCallHeader } from '../../src/http/route-request.js'
import { PrivateRouteTable } from '../../src/replay/private-routes.js'
import { RecentQuerySampler } from '../../src/replay/query-sample.js'
import { RecentReadSampler } from '../../src/replay/read-sample.js'
import { strangerRequestSchema, toStrangerQuery, toStrangerRequest } from '../../src/replay/stranger-request.js'
import { startListener } from '../http-listener.js'
import { startWebClass } from '../web-class.js'

const pace = { ...defaultReplayTiming, settleMs: 0, signal: new AbortController().signal }
const letters = ['Dear Bob, I have sold the farm', 'Dear Eve, keep it secret']

/** Returns a new table with the requests that a restart would keep. */
function restart(table: PrivateRouteTable): PrivateRouteTable {
  const next = new PrivateRouteTable(() => undefined)
  next.restore(strangerRequestSchema.array().parse(JSON.parse(JSON.stringify(table.list()))))
  return next
}

async function replay(
  strangers: StrangerRead[],
  running: ReplayTarget,
  next: ReplayTarget,
  isRepair = false
): Promise<string[]> {
  const refusals = await recordRefusals(strangers, running, pace, isRepair)
  const empty = { ...createEmptyReplay('inapplicable', ''), findings: [] }
  const { findings } = await addExposedRoutesToResult(empty, refusals, [], next, pace)
  return findings.map(each => `${each.check} ${each.subject}`)
}

describe('the stored request', () => {
  const read = { route: 'r', caller: 'http:token:ada', verb: 'GET', headers: [], endpoint: undefined }

  it.each([
    ['/letters/42.json?page=2', '/letters/42.json?page=2', true],
    ['/letters?api_key=1234&pin=1234&p=hunter&q=my+diagnosis&id=7', '/letters?id=7', false],
    ['/api/v2/sign-in/listOpenOrders/', '/api/v2/sign-in/listOpenOrders/', true],
    ['/cards/4111111111111111', '/cards/1', false]
  ])('for %s has the URL %s', (url, kept, isExact) => {
    expect(toStrangerRequest({ ...read, url })).toMatchObject({ url: kept, isExact })
  })

  it.each([
    '/share/9f8ab3c4-0d1e-4f6a-8b7c-5d4e3f2a1b0c',
    '/users/ada@example.org',
    '/reset/kQzXwBnMpLrTyUvA',
    '/s/kQzXwPmnRtaB',
    '/s/Xk3p9Q',
    '/s/correct-horse-battery-staple',
    '/a;jsessionid=1'
  ])('does not exist for %s', url => expect(toStrangerRequest({ ...read, url })).toBeUndefined())

  it('has no caller, no body, and only the headers that select a site or a format', () => {
    const headers = [
      'host',
      'mail.example',
      'cookie',
      'id=ada',
      'x-secret',
      'hunter2',
      'referer',
      '/?t=1',
      'depth',
      '1'
    ]
    const given = { ...read, url: '/dav', headers, body: Buffer.from('<hunter2/>') }
    expect(toStrangerRequest({ ...given, verb: 'PROPFIND' })).toEqual({
      ...{ route: 'r', verb: 'PROPFIND', url: '/dav', isLocal: false, isExact: false },
      headers: { host: 'mail.example', depth: '1' }
    })
    expect(toStrangerRequest({ ...given, verb: 'REPORT' })).toBeUndefined()
    expect(JSON.stringify(toStrangerRequest({ ...given, verb: 'POST', message: given.body }))).not.toMatch(/hunter|ada/)
  })

  it("keeps no text and no long number of a query's arguments", () => {
    const reduce = (...args: unknown[]) => toStrangerQuery('read', 'http:(local)', encodeValue(args))
    expect(reduce('hunter2', 1234, { page: 2, pin: 12, all: true, '9f8ab3c40d1e': 1, to: ['bob'] })).toEqual({
      ...{ route: 'read', isLocal: true, isExact: false },
      args: ['x', 1, { page: 2, pin: 1, all: true, to: ['x'] }]
    })
    expect(reduce(7, null)).toMatchObject({ args: [7, null], isExact: true })
    expect([reduce(new Uint8Array(4)), reduce('a'.repeat(300))]).toEqual([undefined, undefined])
  })
})

it('the table keeps 200 routes, keeps a rare one in a flood, and reduces a known route once an hour', () => {
  const onChange = vi.fn()
  const table = new PrivateRouteTable(onChange)
  const add = (route: string, atMs: number, id = 1) =>
    table.add(route, atMs, () => ({ route, isLocal: false, isExact: true, args: [id] }))
  add('GET /letters', 0)
  add('GET /letters', 3_599_000, 2)
  expect([onChange.mock.calls.length, table.list()]).toMatchObject([1, [{ args: [1] }]])
  add('GET /letters', 3_600_000, 3)
  for (let at = 0; at < 1000; at++) add(`GET /junk/a${at}`, 0)
  expect(table.list()).toHaveLength(200)
  expect(table.list()).toContainEqual(expect.objectContaining({ route: 'GET /letters', args: [3] }))
})

it('the table prefers an exact request, however old', () => {
  const table = new PrivateRouteTable(() => undefined)
  for (const [hours, isExact] of [
    [0, false],
    [0, true],
    [2, false]
  ] as const)
    table.add('read', hours * 3_600_000, () => ({ route: 'read', isLocal: false, isExact, args: [] }))
  expect(table.list()).toMatchObject([{ isExact: true }])
})

describe('after a restart, a program', () => {
  type Page = readonly [status: number, body: unknown]
  const html = (body: string): string => `<html><title>Mail</title><nav>Log in</nav>${body}</html>`
  const serve =
    (forStranger: Page, atEveryPath = false): RequestListener =>
    ({ headers, url = '' }, response) => {
      const isKnown = atEveryPath || url.startsWith('/letters')
      const [status, body] = !isKnown ? [404, ''] : headers.cookie === 'id=ada' ? [200, letters] : forStranger
      const type = typeof body !== 'string' ? 'application/json' : body.startsWith('<') ? 'text/html' : 'text/plain'
      response.writeHead(status, { 'content-type': type }).end(typeof body === 'string' ? body : JSON.stringify(body))
    }
  const toTarget = ({ server }: Awaited<ReturnType<typeof startListener>>): ReplayTarget => ({
    connect: () => Promise.resolve(connect((server.address() as AddressInfo).port, '127.0.0.1'))
  })

  async function upgrade(running: Page, next: RequestListener, url = '/letters', isRepair = false): Promise<string[]> {
    const table = new PrivateRouteTable(() => undefined)
    const before = await startListener({ program: serve(running), sample: new RecentReadSampler(() => 0, table) })
    await before.ask(`GET ${url}`, { cookie: 'id=ada' })
    const strangers = new RecentReadSampler(() => 0, restart(table)).strangers()
    expect(strangers).toHaveLength(1)
    return replay(strangers, toTarget(before), toTarget(await startListener({ program: next })), isRepair)
  }

  it.each<[string, unknown]>([
    ['JSON', { letters, drafts: [] }],
    ['a number', { balance: 1200 }],
    ['text', 'Letter 1: the code is 4711'],
    ['a page', html(`<p>${letters[0]}</p>`)]
  ])('is caught if it shows %s to strangers', async (_, body) => {
    expect(await upgrade([401, 'no'], serve([200, body]))).toEqual(['exposed GET /letters'])
  })

  it.each([
    [404, []],
    [403, ['exposed GET /letters']]
  ])('may repair a route that the running release has lost, but not open one: %i', async (status, expected) => {
    expect(await upgrade([status, ''], serve([200, letters], true), '/letters', true)).toEqual(expected)
  })

  it.each([302, 403, 404])('is caught if the running release has refused with %i', async status => {
    expect(await upgrade([status, ''], serve([200, letters], true))).toEqual(['exposed GET /letters'])
  })

  it.each<[string, Page, boolean?]>([
    ['a redirect', [303, '']],
    ['a server error', [500, 'no session']],
    ['a login form', [200, html('<p>Acme Mail</p><input type="password">')]],
    ['a login through another site', [200, html('<p>Acme Mail</p><button>Continue with Acme ID</button>')]],
    ['a redirect in a page', [200, html('<meta http-equiv="refresh" content="0;url=/in"><p>One moment</p>')]],
    ['its shell', [200, html('<div id="app"></div><script src="/app.js"></script>')]],
    ['the same page at every path', [200, html('<p>Acme Mail is the best mail</p>')], true],
    ['an error in JSON', [200, { ok: false, error: 'members only' }]],
    ['a sentence', [200, 'Please sign in first']],
    ['its earlier message', [200, 'members only']],
    ['an empty list', [200, { items: [], page: 1, status: 'done' }]],
    ['a count of zero', [200, { unread: 0, user: null }]]
  ])('passes if it refuses strangers with %s', async (_, page, atEveryPath) => {
    expect(await upgrade([401, 'members only'], serve(page, atEveryPath))).toEqual([])
  })

  it('passes if the route was public, or if a missing parameter may explain the refusal', async () => {
    expect(await upgrade([200, ['news']], serve([200, letters]))).toEqual([])
    for (const status of [302, 404])
      expect(await upgrade([status, ''], serve([200, letters]), '/letters?folder=inbox')).toEqual([])
  })

  it('gets no verdict while it is not ready', async () => {
    expect(await upgrade([401, ''], serve([503, '']))).toEqual(['replayUndecided GET /letters'])
  })
})

describe('after a restart, a class', () => {
  type Page = (ctx: ObjectContext) => unknown
  const guarded =
    (forStranger: Page): Page =>
    ctx =>
      ctx.header('cookie') === 'id=ada' ? letters : forStranger(ctx)
  const refuse: Page = () => Promise.reject(new Failed('no'))

  it.each<[string, Page, string[]]>([
    ['shows the letters to strangers', () => letters, ['exposed look']],
    ['refuses them', refuse, []],
    ['redirects them', ctx => ctx.redirect('/login'), []],
    ['shows them an empty list', () => [], []]
  ])('is judged correctly if it %s', async (_, page, findings) => {
    const [before, after] = [await startWebClass(guarded(refuse)), await startWebClass(guarded(page))]
    const toTarget = (host: typeof before) =>
      ({ host: { ...host, plan: { object: { revision: 1 } } } }) as unknown as ReplayTarget
    const create = (table: PrivateRouteTable) => new RecentQuerySampler(() => 0, vi.fn(), table)
    const table = new PrivateRouteTable(() => undefined)
    const header = {
      ...createCallHeader({ version: 1, className: 'Site' }, 'look'),
      revision: 1,
      caller: 'http:(public)'
    }
    create(table).add(header, toRequestEnvelope('GET', ['cookie', 'id=ada'], encodeValue([])), before.facades)
    expect(await replay(create(restart(table)).strangers(), toTarget(before), toTarget(after))).toEqual(findings)
  })
})

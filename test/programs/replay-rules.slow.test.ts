// Samples real requests, and replays them at two real servers. Only the time limits are shorter than in a peer.

import { describeFinding, type Finding, isBlockingFinding } from '@instar/formats'
import { once } from 'node:events'
import { createServer, type IncomingHttpHeaders } from 'node:http'
import { connect, type AddressInfo } from 'node:net'
import { inspect } from 'node:util'
import type { RouteOmissionCause } from '@instar/core'
import { toRoutePattern, type SampledRead } from '@instar/driver'
import { describe, expect, it, onTestFinished } from 'vitest'
import {
  addOmittedRoutesToResult,
  reclassifyLockOutIfTokensExpired,
  recordReplayBaselines,
  replayReads
} from '../../packages/driver/src/replay/replay.js'
import type { AdmittedRequest } from '../../packages/gateway/src/http/admitted-request.js'
import { parseRequestHead } from '../../packages/gateway/src/http/request-head.js'
import { RecentReadSampler } from '../../packages/gateway/src/replay/read-sample.js'

/** A status, a page, a JSON value, or what else the server does. */
type Reply = number | string | unknown[] | Record<string, unknown> | typeof hangs | typeof blocks | typeof isSlow
type Site = Record<string, Reply | ((headers: IncomingHttpHeaders, count: number) => Reply)>

const hangs = Symbol()
/** The server answers no further request, as if it had only one thread. */
const blocks = Symbol()
const isSlow = Symbol()
const pace = { passMs: 20_000, hangMs: 1500, headStartMs: 250, settleMs: 0, signal: new AbortController().signal }

async function serve(site: Site) {
  let isBlocked = false
  const counts = new Map<string, number>()
  const server = createServer(({ url = '', headers }, response) => {
    const given = site[url] ?? 404
    const count = counts.set(url, (counts.get(url) ?? 0) + 1).get(url)!
    const reply = typeof given === 'function' ? given(headers, count) : given
    isBlocked ||= reply === blocks
    if (isBlocked) return
    if (reply === isSlow) setTimeout(() => response.end('text'), 900)
    else if (typeof reply === 'number') response.writeHead(reply).end()
    else if (typeof reply === 'string' && reply.startsWith('<multistatus'))
      response.writeHead(207, { 'content-type': 'text/xml' }).end(reply)
    else if (typeof reply === 'string') response.writeHead(200, { 'content-type': 'text/html' }).end(reply)
    else if (reply !== hangs) response.end(JSON.stringify(reply))
  })
  onTestFinished(() => server.close().closeAllConnections())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return { connect: () => Promise.resolve(connect((server.address() as AddressInfo).port, '127.0.0.1')) }
}

function add(sample: RecentReadSampler, url: string, given: Record<string, string> = { cookie: 'secret' }): void {
  const headers = { host: 'shop.example', ...given }
  const head = parseRequestHead({ method: 'GET', url, headers })
  const headersWithout = (dropped: ReadonlySet<string>) =>
    Object.entries(headers)
      .filter(([name]) => !dropped.has(name))
      .flat()
  const request = { head, caller: 'local', buildForwardedHeaders: headersWithout } as AdmittedRequest
  sample.add(request, { route: toRoutePattern(head.path), revision: 1, endpoint: undefined })
}

interface Variant {
  readonly passMs?: number
  readonly headers?: Record<string, string>
  /** The headers of a second caller. */
  readonly otherHeaders?: Record<string, string>
  /** How the old site has changed after the replay. */
  readonly later?: Site
}

/** Replays each path of the old site at a site with these changes. */
async function replaySite(
  old: Site,
  changes: Site,
  { passMs = pace.passMs, headers, otherHeaders, later }: Variant = {}
): Promise<readonly Finding[]> {
  const sample = new RecentReadSampler(() => 0)
  for (const url of Object.keys(old)) add(sample, url, headers)
  if (otherHeaders !== undefined) for (const url of Object.keys(old)) add(sample, url, otherHeaders)
  const baselines = await recordReplayBaselines(sample.reads(), async work => work(await serve(old)), pace)
  const replay = await replayReads(baselines, await serve({ ...old, ...changes }), { ...pace, passMs }, false)
  const confirmed = await reclassifyLockOutIfTokensExpired(
    replay,
    baselines,
    async work => work(await serve({ ...old, ...later })),
    pace
  )
  return confirmed.findings
}

/** Returns the route and the check of each finding of a replay. A caught difference ends with "!". */
async function differences(...replay: Parameters<typeof replaySite>): Promise<string[]> {
  return (await replaySite(...replay)).map(each => `${each.subject} ${each.check}${isBlockingFinding(each) ? '!' : ''}`)
}

const long = 'x'.repeat(1000)
const whole = '<html><div>A page with all of its content</div></html>'
const styled = (link: string) => `<link rel=stylesheet href="${link}">`
const loggedIn = (reply: Reply, stranger: Reply) => (headers: IncomingHttpHeaders) =>
  headers.cookie ? reply : stranger
const firstThen = (first: Reply, later: Reply) => (_: unknown, count: number) => (count === 1 ? first : later)
const multistatus = (status: number, name = '') =>
  `<multistatus><name>${name}</name><status>HTTP/1.1 ${status}</status></multistatus>`
const three = { '/a': 'text', '/b': 'text', '/c': 'text' }
const account = { '/a': loggedIn(long, 302), '/b': loggedIn(long, 404), '/c': loggedIn([1], []), '/d': long }
const loggedOut = { '/a': 302, '/b': 404, '/c': [] }

it.for<[title: string, old: Site, changes: Site, ...found: string[]]>([
  ['an error', three, { '/a': 503 }, '/a error!'],
  ['no answer', three, { '/a': hangs }, '/a error!'],
  ['an error that passes', three, { '/a': firstThen(500, 'text') }],
  ['an error that the old release has too', { '/a': firstThen('text', 500) }, { '/a': 500 }],
  [
    'an old release that mounts its routes late',
    { '/a': firstThen(404, 'text'), '/b': firstThen(503, 'text'), '/c': 'text' },
    { '/a': 500, '/b': 'text' },
    '/a error!'
  ],
  ['a read that hangs on the old release', { ...three, '/a': hangs }, { '/b': 500 }, '/b error!'],
  ['a first read that blocks the old release', { ...three, '/a': blocks }, { '/b': 500 }, '/b error!'],
  ['a last read that blocks the old release', { ...three, '/c': blocks }, { '/b': 500 }, '/b error!'],
  [
    'a path that only looks like a logout',
    { '/catalog-offers': 'text' },
    { '/catalog-offers': 500 },
    '/catalog-offers error!'
  ],
  ['a slow route', three, { '/a': isSlow }, '/a slow!'],
  ['a cache that is cold every other time', three, { '/a': (_, count) => (count < 3 ? isSlow : 'text') }],
  ['one route that is gone', three, { '/a': 404 }, '/a routeGone'],
  ['a route that is gone on purpose', three, { '/a': 410 }, '/a routeGone'],
  ['most routes gone', three, { '/a': 404, '/b': 404 }, '/a mostRoutesGone!', '/a routeGone', '/b routeGone'],
  ['a redirect', { '/a': long }, { '/a': 301 }, '/a refused'],
  ['a short error page', { '/a': long }, { '/a': 'oops' }, '/a shrunk!'],
  ['half a page and an error page', { '/a': whole }, { '/a': '<html><div><html>oops</html>' }, '/a error!'],
  ['a page without its optional end', { '/a': whole }, { '/a': '<html><div>text</div>' }],
  ['a page with a forgotten end tag', { '/a': whole }, { '/a': '<html><div>text</html>' }],
  ['a page that never had an end', { '/a': '<html><div>text' }, { '/a': '<html><div>' }],
  ['a size that varies by itself', { '/a': firstThen(long, 'text') }, { '/a': 'text' }],
  ['an empty list', { '/a': [1] }, { '/a': [] }, '/a emptyList!'],
  ['a WebDAV list with another item', { '/a': multistatus(200) }, { '/a': multistatus(200, 'b') }],
  ['a WebDAV list without a good item', { '/a': multistatus(200) }, { '/a': multistatus(404) }, '/a emptyList!'],
  ['a list that is null', { '/a': { data: { all: [1] } } }, { '/a': { data: { all: null } } }, '/a emptyList!'],
  ['a list that a read empties', { '/a': firstThen([1], []) }, { '/a': [] }],
  ['an empty list inside an item', { '/a': [{ tags: [1] }] }, { '/a': [{ tags: [] }] }],
  ['a lost field', { '/a': [{ id: 1, total: 2 }] }, { '/a': [{ id: 1 }] }, '/a field'],
  ['a retyped field', { '/a': { id: 1 } }, { '/a': { id: '1' } }, '/a field'],
  ['new fields and values', { '/a': { id: 1, note: null } }, { '/a': { id: 2, note: 'a', more: 3 } }],
  ['a missing stylesheet', { '/': styled('a.css'), '/a.css': 'a' }, { '/a.css': 404 }, '/ missingAsset!'],
  [
    'a page in place of a script',
    { '/': 'a' },
    { '/': '<script src="//shop.example/a.js"></script>', '/a.js': '<html>' },
    '/ missingAsset!'
  ],
  [
    'a renamed stylesheet',
    { '/': styled('a.css'), '/a.css': 'a' },
    { '/': `<base href=/s/>${styled('b.css?a&amp;b')}`, '/a.css': 404, '/s/b.css?a&b': 'b' }
  ],
  ['a page that was not whole before', { '/': styled('a.css') }, {}],
  [
    'foreign and unused stylesheets',
    { '/': 'a' },
    { '/': `${styled('https://other.example/a.css')}<!-- ${styled('a.css')} -->` }
  ],
  ['a general logout', account, loggedOut, '/a logout'],
  ['a logout and an empty public page', account, { ...loggedOut, '/d': '' }, '/d shrunk!', '/a logout'],
  ['a login form with status 200', { '/a': loggedIn(long, 'log in') }, { '/a': 'sign in' }, '/a logout'],
  ['one refusal and lost data', account, { '/a': 302, '/c': [] }, '/c emptyList!', '/a refused'],
  ['lost data that looks like a logout', { '/c': account['/c'] }, { '/c': [] }, '/c emptyList!']
])('judges %s', async ([, old, changes, ...found]) => {
  expect(await differences(old, changes)).toEqual(found)
})

it.for<[words: string, old: Site, changes: Site]>([
  ['/a answers with status 500', three, { '/a': 500 }],
  ['/ needs a missing script or stylesheet (/a.css)', { '/': styled('a.css'), '/a.css': 'a' }, { '/a.css': 404 }],
  ['/a answers with 0 bytes instead of 1000', { '/a': long }, { '/a': '' }],
  ['/a answers with an empty list in the field orders', { '/a': { orders: [1] } }, { '/a': { orders: [] } }],
  ['/a shows that callers are logged out', account, loggedOut]
])('says: %s', async ([words, old, changes]) => {
  expect((await replaySite(old, changes)).map(describeFinding)).toEqual([words])
})

it('catches a slow route that now hangs, although ten times its time exceed a pass', async () => {
  expect(await differences({ '/a': isSlow }, { '/a': hangs }, { passMs: 8000 })).toEqual(['/a error!'])
})

it('has no verdict if the new release responds to nothing within a pass', async () => {
  expect(await differences(three, { '/a': hangs, '/b': hangs, '/c': hangs }, { passMs: 100 })).toEqual([
    ' replayUndecided!'
  ])
})

describe.for(['authorization', 'x-api-key'])('a caller with a key in %s', name => {
  const headers = { [name]: 'secret' }
  const guarded = (stranger: Reply) => (given: IncomingHttpHeaders) => (given[name] ? long : stranger)
  const api = { '/a': guarded(401), '/b': guarded(401) }
  const locked = { '/a': 401, '/b': 401 }

  it.for<[title: string, old: Site, changes: Site, ...found: string[]]>([
    ['is locked out by 401', api, locked, '/a lockOut!'],
    ['is locked out by 403', api, { '/a': 403, '/b': 403 }, '/a lockOut!'],
    ['is locked out by a redirect to the login', { '/a': guarded(302) }, { '/a': 302 }, '/a lockOut!'],
    ['is locked out of a site that accepted any password', { '/a': long }, locked, '/a lockOut!'],
    ['is locked out although a public route still works', { ...api, '/c': 'text' }, locked, '/a lockOut!'],
    ['is locked out by 403 beside a public route', { ...api, '/c': 'text' }, { '/a': 403, '/b': 403 }, '/a lockOut!'],
    ['is not locked out while a private route works', api, { '/a': 401 }, '/a refused'],
    ['is not locked out by one new permission', three, { '/a': 403 }, '/a refused'],
    ['is not locked out by routes that have moved', api, { '/a': 308, '/b': 308 }, '/a logout']
  ])('%s', async ([, old, changes, ...found]) => {
    expect(await differences(old, changes, { headers })).toEqual(found)
  })

  it('is only logged out if its token expires during the rehearsal', async () => {
    expect(await differences({ ...api, '/c': 'text' }, locked, { headers, later: locked })).toEqual(['/a logout'])
  })

  it('stays locked out if the old release cannot check its token again', async () => {
    expect(await differences(api, locked, { headers, later: { '/a': 503, '/b': 503 } })).toEqual(['/a lockOut!'])
  })

  it('stays locked out if the old release mounts its routes late', async () => {
    const later = { '/a': firstThen(404, long), '/b': firstThen(404, long) }
    expect(await differences(api, locked, { headers, later })).toEqual(['/a lockOut!'])
  })

  it('is only logged out if its login depends on a cookie', async () => {
    const both = { headers: { ...headers, cookie: 'secret' } }
    expect(await differences({ '/a': loggedIn(long, 401) }, locked, both)).toEqual(['/a logout'])
    expect(await differences(api, locked, both)).toEqual(['/a lockOut!'])
  })

  it('is not compared if the running release loses its key at a restart too', async () => {
    expect(await differences({ ...locked, '/c': 'text' }, {}, { headers })).toEqual([])
  })

  describe('beside a caller with a token in another header', () => {
    const either = (given: IncomingHttpHeaders) => (given[name] || given['private-token'] ? long : 401)
    const tokensOnly = { '/a': (given: IncomingHttpHeaders) => (given['private-token'] ? long : 401) }
    const callers = { headers, otherHeaders: { 'private-token': 'secret' } }

    it('is locked out although that token works', async () => {
      expect(await differences({ '/a': either }, tokensOnly, callers)).toEqual(['/a lockOut!'])
    })

    it('is only logged out if its own key has expired', async () => {
      expect(await differences({ '/a': either }, tokensOnly, { ...callers, later: tokensOnly })).toEqual(['/a logout'])
    })
  })
})

it('only names the end of a session whose cookie goes with a CSRF token, even if a public page now needs a login', async () => {
  const headers = { cookie: 'secret', 'x-csrf-token': 'secret' }
  const old = { '/a': loggedIn(long, 401), '/b': 'text' }
  expect(await differences(old, { '/a': 401, '/b': 401 }, { headers })).toEqual(['/a logout', '/b refused'])
})

describe('a stranger', () => {
  const menu = Array.from({ length: 30 }, (_, at) => `<a>Department ${at}</a>`).join('')
  const page = (text: string, user = '') => `<script></script><div>${menu}<b>${user}</b></div><p>${text}</p>`
  const names = Array.from({ length: 20 }, (_, at) => `<li>Patient ${at}</li>`).join('')
  const diary = page('Dentist on Monday')
  const shell =
    '<title>Notes</title><script>start()</script><noscript>This application works only if you turn on JavaScript.</noscript><h1>Notes</h1>'
  const notes = [{ title: 'Menu' }, { title: 'Diary' }]
  type Case = [title: string, content: Reply, before: Reply, after: Reply]
  const judge = ([, content, before, after]: Case) =>
    differences({ '/a': loggedIn(content, before) }, { '/a': loggedIn(content, after) })

  it.for<Case>([
    ['a page that redirected', diary, 302, diary],
    ['a page that was hidden', 'Salary: 5000', 404, 'Salary: 5000'],
    ['a page that showed a login form', diary, page('<input type=password>'), diary],
    ['a page with another account menu', `<nav>Ada</nav>Hello Ada${diary}`, 401, `<nav>Sign in</nav>${diary}`],
    ['a list with the name of another account', `${names}Account: ada`, 302, `${names}Account: guest`],
    ['a calendar', multistatus(200, 'Dentist'), 401, multistatus(200, 'Dentist')],
    ['private numbers', { total: 30 }, 401, { total: 30 }],
    ['a private item of a public list', notes, notes.slice(0, 1), notes]
  ])('must not get %s', async each => expect(await judge(each)).toEqual(['/a exposed!']))

  it.for<Case>([
    ['a login page in the same layout', diary, 302, page('Sign in with your company account')],
    ['an application with its own login form', diary, 401, `${diary}<input type="password">`],
    ['the bare layout', diary, 302, page('')],
    ['an empty shell', shell, 302, shell],
    ['a shell with a menu', page('<div id="root"></div>'), 401, page('<div id="root"></div>')],
    ['an empty list', { kind: 'list', notes }, 401, { kind: 'list', notes: [] }],
    ['a status word', { status: 'ok' }, 401, { status: 'ok' }],
    ['a public page with a timer', page('took 1 ms'), page('took 2 ms'), page('took 1 ms')],
    ['a long public page with a shorter banner', diary, long.repeat(140) + diary, diary],
    ['a page that had a rate limit', diary, 429, diary]
  ])('may get %s', async each => expect(await judge(each)).toEqual([]))

  it("must not get a page that lacks only the user's name", async () => {
    const old = { '/a': loggedIn(page('Diary', 'Ada'), 302), '/b': loggedIn(page('Bills', 'Ada'), 302) }
    expect(await differences(old, { '/a': page('Diary'), '/b': page('Members only') })).toEqual(['/a exposed!'])
  })

  it('may get a shell that all routes share, and content that another route has published', async () => {
    const hidden = loggedIn(diary, 302)
    expect(await differences({ '/a': hidden, '/b': hidden }, { '/a': diary, '/b': diary })).toEqual([])
    expect(await differences({ '/a': hidden, '/b': diary }, { '/a': diary })).toEqual([])
  })
})

it('says which routes it has left out, and why', async () => {
  const site = { '/a': 'text', '/b': 401, '/c': 500, '/d': firstThen('text', 404), '/e': 'text' }
  const sample = new RecentReadSampler(() => 0)
  for (const url of Object.keys(site)) add(sample, url)
  const causes = new Map<SampledRead, RouteOmissionCause>()
  const baselines = await recordReplayBaselines(
    sample.reads(),
    async work => work(await serve(site)),
    pace,
    (read, cause) => causes.set(read, cause)
  )
  const replay = await replayReads(baselines.slice(0, 1), await serve(site), pace, false)
  expect(addOmittedRoutesToResult(replay, causes).findings.map(describeFinding)).toEqual([
    '/e: not replayed, because the new release has stopped responding',
    '/b: not replayed, because the login does not work on the copy',
    '/c and /d: not replayed, because the running release fails there on the copy'
  ])
})

describe('the sample', () => {
  it('keeps two callers of a route with their queries, and neither assets nor logouts', async () => {
    const sample = new RecentReadSampler(() => 0)
    for (const cookie of ['ada', 'ada', 'ben', 'eve']) add(sample, `/a/1?${cookie}`, { cookie, 'if-none-match': '1' })
    for (const url of ['/app.3f.js', '/user/logout', '/?do=sign_out']) add(sample, url)
    const echo = ({ cookie, 'if-none-match': tag }: IncomingHttpHeaders) => (tag === undefined ? cookie! : 304)
    const target = await serve({ '/a/1?ada': echo, '/a/1?ben': echo })
    const answers = await Promise.all(sample.reads().map(read => read.send(target, pace.signal)))
    expect(answers.map(each => each.body.toString())).toEqual(['ben', 'ada'])
  })

  it.for([
    ['/a', { authorization: 'AWS4-HMAC-SHA256 Credential=ann, SignedHeaders=instar-token;range, Signature=1' }],
    ['/a?X-Amz-SignedHeaders=instar-token%3Brange&X-Amz-Signature=1', {}]
  ] as const)('keeps the headers that a signature covers, except those of the peer: %s', async ([url, signature]) => {
    const sample = new RecentReadSampler(() => 0)
    const given = { range: 'bytes=0-9', 'accept-encoding': 'gzip', 'instar-token': 'secret' }
    add(sample, url, { ...given, ...signature })
    const target = await serve({ [url]: headers => Object.keys(given).filter(name => name in headers) })
    expect((await sample.reads()[0]!.send(target, pace.signal)).body.toString()).toBe('["range"]')
  })

  it('shows no credentials, and replays nothing that is older than a week', () => {
    let nowMs = 0
    const sample = new RecentReadSampler(() => nowMs)
    add(sample, '/a?secret')
    expect(sample.reads()).toHaveLength(1)
    expect(JSON.stringify(sample.reads()) + inspect([sample, sample.reads()], { depth: 9 })).not.toContain('secret')
    nowMs = 7 * 86_400_000
    expect(sample.reads()).toEqual([])
  })
})

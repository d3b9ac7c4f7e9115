import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import * as z from 'zod'
import { encodeValue } from '../../src/codec/index.js'
import {
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  Failed,
  flow,
  HttpFailed,
  query,
  type ObjectContext,
  type SimulationContext
} from '../../src/index.js'
import { createTestObject, TestBrowser, type TestObjectInit } from '../../src/testing/index.js'

const types = [z.tuple([]), z.unknown()] as const
const methods = { look: query(...types), act: command(...types), work: flow(...types) }
const createContract = (name: string) => defineContract(name, methods)
const [first, second] = [createContract('First'), createContract('Second')]
type Context = SimulationContext<typeof first>
type Code = Partial<Record<keyof typeof methods, (ctx: Context) => unknown>>

/** Returns a class with these methods, which is also its own twin. */
function createClass({ look, act, work }: Code) {
  return class {
    constructor(readonly ctx: ObjectContext) {}
    look() {
      return look?.(this.ctx as Context)
    }
    act() {
      return act?.(this.ctx as Context)
    }
    work() {
      return work?.(this.ctx as Context)
    }
    async $act() {
      await this.act()
      return 'opaque' as const
    }
  }
}

const web = (code: Code, contract = first) => defineClass(contract, createClass(code), { headers: true })
const plain = (code: Code) => defineClass(first, createClass(code))

async function start(...versions: TestObjectInit['versions']) {
  const directory = await mkdtemp(join(tmpdir(), 'instar-headers-'))
  const object = await createTestObject({ versions, directory })
  onTestFinished(() => object.close().then(() => rm(directory, { recursive: true })))
  await object.introduce(versions.length)
  const browser = new TestBrowser({ 'X-User': 'ada' })
  const at = (version: number) => object.at(version, first, browser)
  return { object, browser, at, cookies: () => browser.response.headers.getSetCookie() }
}

const setCookie = (ctx: ObjectContext, name: string) => ctx.setHeader('Set-Cookie', `${name}=${ctx.header('x-user')}`)
function setAndFail(ctx: ObjectContext): never {
  setCookie(ctx, 'failed')
  throw new Failed('no')
}

it('a method reads a header in any case, and gets none from a caller without HTTP', async () => {
  const { object, at } = await start(web({ look: ctx => ['x-USER', 'constructor'].map(name => ctx.header(name)) }))
  expect(await at(1).look()).toEqual(['ada', undefined])
  expect(await object.at(1, first).look()).toEqual([undefined, undefined])
})

it('a response has each cookie, the last value of other headers, and an encoded redirect', async () => {
  const look = (ctx: Context) => {
    for (const name of ['a', 'b']) {
      setCookie(ctx, name)
      ctx.setHeader('Location', `/${name}`)
    }
    ctx.redirect('/b%20ü\r\n')
  }
  const { at, browser } = await start(web({ look }))
  await expect(at(1).look()).rejects.toThrow('redirect')
  const { status, headers } = browser.response
  expect([status, headers.get('location'), browser.headers.get('cookie')]).toEqual([
    303,
    '/b%20%C3%BC%0D%0A',
    'a=ada; b=ada'
  ])
})

it.each<[string, (ctx: Context) => void]>([
  ['printable ASCII', ctx => ctx.setHeader('a', 'b\r\nc: d')],
  ['name of a header is invalid', ctx => ctx.setHeader('a b', 'c')],
  ['at most 8192', ctx => ctx.setHeader('a', 'b'.repeat(8192))],
  ['one of the statuses', ctx => ctx.redirect('/', 200 as never)]
])('a command with a bad header has no effect, and its error says "%s"', async (words, set) => {
  const { at } = await start(
    web({ act: ctx => ctx.state.put('a', 1).then(() => set(ctx)), look: ctx => ctx.state.has('a') })
  )
  await expect(at(1).act()).rejects.toThrow(words)
  expect(await at(1).look()).toBe(false)
})

it('a patch must repeat the option', async () => {
  const code: Code = {
    look: ctx => ctx.header('a'),
    act: ctx => ctx.setHeader('a', 'b'),
    work: ctx => ctx.redirect('/')
  }
  const { object } = await start(web(code), plain(code))
  await object.upgrade()
  for (const method of Object.keys(code)) await expect(object.call(2, method, [])).rejects.toThrow('{ headers: true }')
})

it('a failed call sends only the headers of its HttpFailed', async () => {
  const act = (ctx: Context) => {
    setCookie(ctx, 'b')
    throw new HttpFailed(401, '', { 'set-cookie': 'a=; Max-Age=0' })
  }
  const { at, browser } = await start(web({ look: ctx => setCookie(ctx, 'a'), act }))
  await at(1).look()
  await expect(at(1).act()).rejects.toThrow('401')
  expect(browser.headers.get('cookie')).toBeNull()
})

it('a flow sends its own headers and those of its successful steps', async () => {
  const work = async (ctx: Context) => {
    await Promise.allSettled([ctx.self(first).look(), ctx.self(first).act()])
    setCookie(ctx, 'flow')
  }
  const { at, cookies } = await start(web({ look: setAndFail, act: ctx => setCookie(ctx, 'step'), work }))
  await at(1).work()
  expect(cookies()).toEqual(['step=ada', 'flow=ada'])
})

it("a delegate's failed command loses its headers, and the simulation object keeps its own", async () => {
  const future = createClass({
    act(ctx) {
      const failing = ctx.delegate.act()
      setCookie(ctx, 'own')
      return failing.catch(() => null)
    }
  })
  const act = (ctx: Context) => ctx.state.put('a', 1).then(() => setAndFail(ctx))
  const { at, browser, cookies } = await start(
    web({ act }),
    defineUpgrade({ from: first, to: web({}, second), future })
  )
  await at(2).act()
  expect([cookies(), browser.response.status]).toEqual([['own=ada'], undefined])
})

it.each(['look', 'act'] as const)('a rerun of %s has no header of the failed attempt', async method => {
  const broken = async (ctx: Context) => {
    setCookie(ctx, 'interceptor')
    await ctx.delegate[method]()
    throw new Error('a bug')
  }
  const future = {
    model: 'interceptor',
    implementation: createClass({}),
    instead: createClass({ [method]: broken })
  } as const
  const { object, at, cookies } = await start(
    web({ [method]: (ctx: Context) => setCookie(ctx, 'a') }),
    defineUpgrade({ from: first, to: web({}, second), future })
  )
  await at(1)[method]()
  expect(cookies()).toEqual(['a=ada'])
  await expect.poll(() => object.host.stats().withdrawn).toBe(1)
})

it('shadows read the same headers and set none, also beside an object without the option', async () => {
  const read: unknown[] = []
  const code: Code = {
    act(ctx) {
      read.push([ctx.isShadow, ctx.header('x-user')])
      setCookie(ctx, 'a')
    }
  }
  const twin = { map: () => undefined, future: createClass(code), past: createClass(code) }
  const { at, cookies } = await start(plain({}), defineUpgrade({ from: first, to: web(code, second), twin }))
  await at(2).act()
  expect(cookies()).toEqual(['a=ada'])
  await at(1).act()
  expect([cookies(), read]).toEqual([[], [false, true, true].map(isShadow => [isShadow, 'ada'])])
})

it('an old version without the option passes headers on to the new object, and refuses foreign pages', async () => {
  const to = web({ act: ctx => setCookie(ctx, 'a') }, defineContract('First', { ...methods, more: methods.look }))
  Object.assign(to.implementation.prototype, { more: () => undefined })
  const { object, at, cookies } = await start(plain({}), to)
  const http = { headers: {}, isForeign: true, answered: () => undefined }
  const request = {
    revision: 1,
    version: 1,
    method: 'act',
    args: encodeValue([]),
    seq: 0,
    doneBelow: 0,
    remainingMs: 5000,
    caller: 'page',
    http,
    signal: new AbortController().signal
  }
  await object.host.call(request)
  await object.upgrade()
  await expect(object.host.call(request)).rejects.toMatchObject({ code: 'NotAdmitted' })
  await at(1).act()
  expect(cookies()).toEqual(['a=ada'])
})

it.each(['act', 'work'])(
  'a repeat of %s gets the first headers: at once, after a crash and after an upgrade',
  async method => {
    const { object } = await start(
      web({ [method]: (ctx: Context) => ctx.redirect(`/${ctx.randomUUID()}`, 307) }),
      plain({})
    )
    const session = await object.openSession()
    const send = async () => {
      const browser = new TestBrowser()
      await expect(object.call(1, method, [], { session, browser })).rejects.toThrow('redirect')
      return `${browser.response.status} ${browser.response.headers.get('location')}`
    }
    const [original, joined] = await Promise.all([send(), send()])
    expect(original).toMatch(/^307 \/.{36}$/)
    expect([joined, await object.crash().then(send), await object.upgrade().then(send)]).toEqual([
      original,
      original,
      original
    ])
  }
)

it('a queued call keeps the traceparent through a crash, also in a class without the option', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'instar-headers-'))
  const sent: unknown[] = []
  const object = await createTestObject({
    versions: [plain({ work: ctx => ctx.self(first).act(), act: ctx => ctx.after('other', first).act() })],
    directory,
    overrides: { outgoing: call => new Promise(() => void sent.push(call.traceparent)) }
  })
  onTestFinished(() => object.close().then(() => rm(directory, { recursive: true })))
  const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'
  await object.at(1, first, new TestBrowser({ traceparent })).work()
  await expect.poll(() => sent).toEqual([traceparent])
  await object.crash()
  await expect.poll(() => sent).toEqual([traceparent, traceparent])
})

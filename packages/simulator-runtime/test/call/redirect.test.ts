import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import * as z from 'zod'
import {
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  flow,
  query,
  type ObjectContext,
  type SimulationContext
} from '../../src/index.js'
import { createTestObject, TestBrowser, type TestObjectInit } from '../../src/testing/index.js'
import { runDueTimers } from '../../src/testing/run-timers.js'

const types = [z.tuple([]), z.unknown()] as const
const methods = { keys: query(...types), look: query(...types), act: command(...types), work: flow(...types) }
const createContract = (name: string) => defineContract(name, methods)
const [first, second] = [createContract('First'), createContract('Second')]
type Context = SimulationContext<typeof first>
type Code = Partial<Record<'look' | 'act' | 'work' | 'shadow', (ctx: Context, call?: object) => unknown>>

/** Returns a class with these methods. By default, its shadow method repeats the command. */
function createClass({ look, act, work, shadow = act }: Code) {
  return class {
    constructor(readonly ctx: ObjectContext) {}
    keys() {
      return this.ctx.state.keys().all()
    }
    look() {
      return look?.(this.ctx as Context)
    }
    act() {
      return act?.(this.ctx as Context)
    }
    work() {
      return work?.(this.ctx as Context)
    }
    async $act(call: object) {
      await shadow?.(this.ctx as Context, call)
      return 'opaque' as const
    }
  }
}

const web = (code: Code, contract = first) => defineClass(contract, createClass(code), { headers: true })

async function start(...versions: TestObjectInit['versions']) {
  const directory = await mkdtemp(join(tmpdir(), 'instar-redirect-'))
  const object = await createTestObject({ versions, directory })
  onTestFinished(() => object.close().then(() => rm(directory, { recursive: true })))
  await object.introduce(versions.length)
  const browser = new TestBrowser()
  const at = (version: number) => object.at(version, first, browser)
  return { object, browser, at, keys: () => Promise.all(versions.map((_, index) => at(index + 1).keys())) }
}

const redirected = { code: 'Failed', detail: { location: '/there' } }
const guard = (ctx: ObjectContext) => ctx.redirect('/there')
const write = (key: string) => (ctx: ObjectContext) => ctx.state.put(key, 1)
const logIn = (ctx: ObjectContext) => write('session')(ctx).then(() => guard(ctx))
const attempt = (run: () => unknown) => Promise.resolve().then(run).catch(String)

it('a caught redirect keeps only the earlier writes, calls and cookies', async () => {
  async function act(ctx: Context) {
    ctx.setHeader('Set-Cookie', 'early=1')
    const later = ctx.after('other', first)
    await attempt(() => logIn(ctx))
    await attempt(() => write('late')(ctx))
    await attempt(() => ctx.setHeader('Set-Cookie', 'late=1'))
    await attempt(() => ctx.redirect('/late'))
    await attempt(() => later.act())
    return 'secret'
  }
  const { object, at, browser, keys } = await start(web({ act }))
  await expect(at(1).act()).rejects.toMatchObject(redirected)
  expect([browser.response.status, browser.headers.get('cookie')]).toEqual([303, 'early=1'])
  expect([await keys(), object.host.stats().outbox.waiting]).toEqual([[['session']], 0])
})

it('a redirect during a clear fails the command', async () => {
  const act = (ctx: Context) =>
    Promise.all([write('a')(ctx), attempt(() => ctx.state.clear()), attempt(() => guard(ctx))])
  const { at, keys } = await start(web({ act }))
  await expect(at(1).act()).rejects.toThrow('await the clear first')
  expect(await keys()).toEqual([[]])
})

it("a step's redirect ends its flow, even if the flow catches it", async () => {
  async function work(ctx: Context) {
    await attempt(() => ctx.self(first).look())
    await attempt(() => ctx.self(first).act())
    return 'secret'
  }
  const { at, keys } = await start(web({ look: guard, act: write('a'), work }))
  await expect(at(1).work()).rejects.toMatchObject(redirected)
  expect(await keys()).toEqual([[]])
})

it.each(['act', 'work'] as const)('a timer whose method %s redirects has run', async method => {
  let calls = 0
  const run = (ctx: Context) => (calls++ === 0 ? ctx.setTimer('once', first, { afterMs: 0 })[method]() : guard(ctx))
  const { object, at } = await start(web({ act: run, work: run }))
  await at(1).act()
  await runDueTimers(object.host, Date.now)
  expect([calls, object.host.timers()?.count]).toEqual([2, 0])
})

it('a class of Instar 0.5.0 runs on after a redirect, which only an HTTP caller sees', async () => {
  const act = (ctx: Context) => [guard(ctx), write('late')(ctx), 'result'].at(-1)
  const { endsAtRedirect: _, ...old } = web({ act })
  const { object, at, browser, keys } = await start(old)
  expect([await object.at(1, first).act(), await at(1).act(), browser.response.status]).toEqual([
    'result',
    'result',
    303
  ])
  expect(await keys()).toEqual([['late']])
})

it.each<[string, Code, Code, string[][]]>([
  ['a guard runs no shadow', { act: guard }, { act: guard, shadow: write('wiped') }, [[], []]],
  ['a login is repeated', { act: logIn }, { act: logIn }, [['session'], ['session']]],
  [
    'a shadow learns the location',
    { act: logIn },
    { shadow: (ctx, call) => write((call as { location: string }).location)(ctx) },
    [['session'], ['/there']]
  ]
])('in a twin, %s', async (_, old, next, expected) => {
  const twin = { map: () => undefined, future: createClass(next), past: createClass(old) }
  const { at, keys } = await start(web(old), defineUpgrade({ from: first, to: web(next, second), twin }))
  await expect(at(1).act()).rejects.toMatchObject(redirected)
  expect(await keys()).toEqual(expected)
})

it('a twin that alone turns a caller away is withdrawn, because it misses the write', async () => {
  const twin = { map: () => undefined, future: createClass({ act: guard }), past: createClass({}) }
  const { object, at } = await start(
    web({ act: write('a') }),
    defineUpgrade({ from: first, to: web({}, second), twin })
  )
  await at(1).act()
  expect(object.host.stats().withdrawn).toBe(1)
})

const forward = (ctx: Context) => attempt(() => ctx.delegate.act()).then(() => attempt(() => write('after')(ctx)))
const writeAndForward = (ctx: Context) => write('before')(ctx).then(() => forward(ctx))

it.each<[string, Code['act'] & {}, Code['act'] & {}, string[][]]>([
  ['loses its writes at a guard', guard, writeAndForward, [[], []]],
  ['keeps its earlier writes at a login', logIn, writeAndForward, [['session'], ['before']]],
  ['mirrors a login if it has not written yet', logIn, forward, [['session'], ['mirrored']]]
])('a simulation object %s', async (_, act, simulate, expected) => {
  const future = {
    model: 'shadowed',
    implementation: createClass({ act: simulate, shadow: write('mirrored') })
  } as const
  const { at, keys } = await start(web({ act }), defineUpgrade({ from: first, to: web({}, second), future }))
  await expect(at(2).act()).rejects.toMatchObject(redirected)
  expect(await keys()).toEqual(expected)
})

it.each(['look', 'act'] as const)('an interceptor that redirects in %s has not failed', async method => {
  const instead = createClass({ [method]: guard })
  const future = { model: 'interceptor', implementation: createClass({}), instead } as const
  const { object, at } = await start(web({}), defineUpgrade({ from: first, to: web({}, second), future }))
  await expect(at(1)[method]()).rejects.toMatchObject(redirected)
  expect(object.host.stats().withdrawn).toBe(0)
})

it('an old caller of an extension gets the redirect, and the writes stay', async () => {
  const to = web({ act: logIn }, defineContract('First', { ...methods, more: methods.look }))
  Object.assign(to.implementation.prototype, { more: () => undefined })
  const { object, at, keys } = await start(web({}), to)
  await object.upgrade()
  await expect(at(1).act()).rejects.toMatchObject(redirected)
  expect(await keys()).toEqual([['session'], ['session']])
})

import { defaultReplayTiming, recordReplayBaselines, replayReads, type ReplayTarget } from '@instar/driver'
import { toRequestEnvelope } from '@instar/host'
import { Failed, type ObjectContext } from '@instar/simulator-runtime'
import { encodeValue } from '@instar/simulator-runtime/codec'
import { expect, it } from 'vitest'
import { createCallHeader } from '../../src/http/route-request.js'
import { RecentQuerySampler } from '../../src/replay/query-sample.js'
import { startWebClass } from '../web-class.js'

type Page = (ctx: ObjectContext) => unknown
const notes = ['buy a ring', 'call the bank']
const guarded =
  (forStranger: Page, login = 'id=ada'): Page =>
  ctx =>
    ctx.caller === 'member' ||
    (ctx.header('cookie') ?? ctx.header('authorization') ?? ctx.header('x-api-key')) === login
      ? notes
      : forStranger(ctx)
const refuse: Page = () => Promise.reject(new Failed('log in'))
const strangerPages = Object.entries<Page>({
  refuses: refuse,
  redirects: ctx => ctx.redirect('/login'),
  'shows nothing to': () => []
})

/** Replays the queries of a logged-in user and of a member, and returns the differences. */
async function replay(running: Page, next: Page, credential = 'cookie') {
  const [before, after] = [await startWebClass(running), await startWebClass(next)]
  const toTarget = (host: typeof before) =>
    ({ host: { ...host, plan: { object: { revision: 1 } } } }) as unknown as ReplayTarget
  const sample = new RecentQuerySampler(
    () => 0,
    () => undefined
  )
  const header = { ...createCallHeader({ version: 1, className: 'Site' }, 'look'), revision: 1 }
  sample.add(
    { ...header, caller: 'http:(public)' },
    toRequestEnvelope('GET', [credential, 'id=ada'], encodeValue([])),
    before.facades
  )
  sample.add({ ...header, caller: 'member' }, encodeValue([]), before.facades)
  const pace = { ...defaultReplayTiming, settleMs: 0, signal: new AbortController().signal }
  const baselines = await recordReplayBaselines(sample.reads(), work => work(toTarget(before)), pace)
  return (await replayReads(baselines, toTarget(after), pace, false)).findings
}

it.each(strangerPages)(
  'catches a leak after a release that %s strangers, and no other way to refuse them',
  async (_, page) => {
    expect(await replay(guarded(page), () => notes)).toMatchObject([{ check: 'exposed' }])
    for (const [, other] of strangerPages) expect(await replay(guarded(page), guarded(other))).toEqual([])
  }
)

it('passes a public page that a logged-in user has read', async () => {
  expect(
    await replay(
      () => notes,
      () => notes
    )
  ).toEqual([])
})

it('only names ended sessions, and catches a lock-out of callers with a key in a header', async () => {
  const pages = [guarded(refuse), guarded(refuse, 'other')] as const
  expect(await replay(...pages)).toMatchObject([{ check: 'logout' }])
  for (const name of ['authorization', 'x-api-key'])
    expect(await replay(...pages, name)).toMatchObject([{ check: 'lockOut' }])
})

import { defineContract, query } from '@instar/simulator-runtime'
import { signedQueryMediaType } from '@instar/simulator-runtime/web'
import { expect, onTestFinished, test, vi } from 'vitest'
import * as z from 'zod'
import { createClient } from '../../src/fetch/index.js'

const board = defineContract('Board', { count: query(z.tuple([]), z.int()), slow: query(z.tuple([]), z.int()) })
const pass = (ms = 1) => vi.advanceTimersByTimeAsync(ms)
const message = (value: number, id = 'a', index = 0) => `event: message ${index}\nid: ${id}\ndata: ${value}\n\n`
const problem = (code: string, index = 0) =>
  `event: problem ${index}\ndata: ${JSON.stringify({ code, detail: '', executed: 'no' })}\n\n`

/** Creates a client whose first requests for a stream get the `failures`. `send` writes to its newest stream. */
function start(...failures: Array<number | Error>) {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers().unstubAllGlobals())
  const requests: Array<RequestInit & { atMs: number }> = []
  const states: unknown[] = []
  let stream: ReadableStreamDefaultController
  const client = createClient(board, {
    url: 'http://peer',
    onConnectionChange: error => states.push(error?.code),
    async fetch(url, init) {
      if (url.endsWith('/slow')) await new Promise(resolve => setTimeout(resolve, 30_000))
      if (new Headers(init.headers).get('accept')?.includes(signedQueryMediaType))
        return new Response('signed', { headers: { 'instar-contract': 'id', 'content-type': signedQueryMediaType } })
      requests.push({ ...init, atMs: Date.now() })
      const failure = failures.shift()
      if (failure instanceof Error) throw failure
      if (failure !== undefined) return new Response('<html>', { status: failure })
      const body = new ReadableStream({ start: controller => void (stream = controller) })
      return new Response(body, { headers: { 'instar-contract': 'id' } })
    }
  })
  async function send(text: string): Promise<void> {
    await pass()
    stream.enqueue(Buffer.from(text))
    await pass()
  }
  return { client, requests, states, send }
}

test('a watch reconnects with growing pauses after 502, 503 and network errors', async () => {
  const { client, requests, states, send } = start(502, 503, new TypeError('offline'))
  const first = client.count.watch().next()
  await pass(2000)
  await send(message(1))
  expect((await first).value).toEqual({ value: 1, isReset: false, id: 'a' })
  const [a = 0, b = 0, c = 0, d = 0] = requests.map(each => each.atMs)
  expect(d - c).toBeGreaterThan(1.9 * (b - a))
  expect(states).toEqual(['Unreachable', 'Unreachable', 'Unreachable', undefined])
})

test('a stream without heartbeats is replaced with the last id, and an equal value is not repeated', async () => {
  const { client, requests, send } = start()
  const events = client.count.watch()
  const both = Promise.all([events.next(), events.next()])
  for (const text of [message(1), ':\n']) await send(text).then(() => pass(30_000))
  expect(requests).toHaveLength(1)
  await pass(11_000)
  expect(requests[1]?.body).toContain('"lastEventId":"a"')
  for (const value of [1, 2]) await send(message(value))
  expect(await both).toMatchObject([{ value: { value: 1 } }, { value: { value: 2 } }])
})

test('a slow loop gets the newest result with any reset before it, and then the error', async () => {
  const { client, send } = start()
  const events = client.count.watch()
  await Promise.all([events.next(), send(message(1))])
  await send(`event: reset 0\ndata: null\n\n${message(0, 'b')}${message(1, 'b')}${problem('Retired')}`)
  expect((await events.next()).value).toEqual({ value: 1, isReset: true, id: 'b' })
  await expect(events.next()).rejects.toMatchObject({ code: 'Retired' })
})

test('a watch that meets Busy tries again, while the stream serves the others', async () => {
  const { client, send } = start()
  const [refused, other] = [client.count.watch().next(), client.count.watch().next()]
  for (const text of [problem('Busy'), message(5, 'a', 1)]) await send(text)
  expect((await other).value).toMatchObject({ value: 5 })
  await pass(300)
  await send(message(6))
  expect((await refused).value).toMatchObject({ value: 6 })
})

test('a watch whose signature is late joins the stream later, and does not hold up the others', async () => {
  const { client, send } = start()
  const [other, late] = [client.count.watch().next(), client.slow.watch().next()]
  await pass(1000)
  await send(message(5))
  expect((await other).value).toMatchObject({ value: 5 })
  await pass(30_000)
  await send(message(6, 'a', 1))
  expect((await late).value).toMatchObject({ value: 6 })
})

test('seven watches share one connection, and a hidden tab has none', async () => {
  const { client, requests } = start()
  const tab = new EventTarget()
  vi.stubGlobal('document', tab)
  for (let count = 0; count < 7; count++) void client.count.watch().next()
  await pass()
  for (const hidden of [true, false]) {
    Object.assign(tab, { hidden }).dispatchEvent(new Event('visibilitychange'))
    await pass(10_000)
    expect(requests.map(each => each.signal?.aborted)).toEqual(hidden ? [true] : [true, false])
  }
})

test('a signal and `return` each end a waiting watch, and the last one closes the stream', async () => {
  const { client, requests } = start()
  const controller = new AbortController()
  const events = client.count.watch()
  const waiting = [events.next(), client.count.watch([], controller).next()]
  await pass()
  controller.abort()
  await events.return?.()
  expect(await Promise.all(waiting)).toMatchObject([{ done: true }, { done: true }])
  await pass(60_000)
  expect(requests.map(each => each.signal?.aborted)).toEqual([true])
})

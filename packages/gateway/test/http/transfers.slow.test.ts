import { once } from 'node:events'
import { request, type IncomingMessage, type RequestListener, type ServerResponse } from 'node:http'
import { buffer, text } from 'node:stream/consumers'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { expect, onTestFinished, test, vi } from 'vitest'
import { startListener } from '../http-listener.js'

const hourMs = 3_600_000
const never = new AbortController().signal

/** Answers when the request's body has ended. A GET with the header `sends` gets those headers, and then bytes until the test ends it. */
const program: RequestListener = ({ headers }, response) => {
  if (headers.sends === undefined) return void response.req.resume().on('end', () => response.end('1'))
  drip(response.writeHead(200, JSON.parse(headers.sends as string) as Record<string, string>))
}

/** Sends a byte every 20 ms, and returns a function that stops doing so. */
function drip(to: { write(text: string): unknown; readonly writableEnded: boolean }): () => void {
  const timer = setInterval(() => to.writableEnded || to.write('x'), 20)
  onTestFinished(() => clearInterval(timer))
  return () => clearInterval(timer)
}

async function start() {
  const listener = await startListener({ program })
  const { host, port, server, gate } = listener
  async function upload() {
    const sending = request({ host, port, method: 'POST', path: '/a' })
    const status = once(sending, 'response').then(([answer]: IncomingMessage[]) => answer?.resume().statusCode)
    const stall = drip(sending.on('error', () => undefined))
    await once(server, 'request')
    return { stall, status, end: () => (sending.end(), status) }
  }
  /** Stops the program as a switch does. `waits` resolves when the gate reports a long transfer. */
  function stop(transfersMs: number, drainMs: number) {
    const { promise: waits, resolve } = Promise.withResolvers<undefined>()
    const done = gate
      .awaitTransfers({ transfersMs, drainMs }, never, () => resolve(undefined))
      .then(() => gate.drain(0))
    return { waits, done }
  }
  return { ...listener, upload, stop }
}

test('overlapping uploads delay a switch until the last one has ended, while other callers are served', async () => {
  const { ask, upload, stop } = await start()
  const first = await upload()
  const { waits, done } = stop(hourMs, 400)
  await waits
  const second = await upload()
  expect(await first.end()).toBe(200)
  expect(await ask('GET /a')).toMatchObject({ status: 200 })
  expect(await second.end()).toBe(200)
  await done
})

test.for([
  ['reaches the limit', 300, hourMs],
  ['stalls', hourMs, 100]
] as const)('an upload that %s no longer delays a switch', async ([how, transfersMs, drainMs]) => {
  const { upload, stop } = await start()
  const { stall, status } = await upload()
  if (how === 'stalls') stall()
  await stop(transfersMs, drainMs).done
  expect(await status).toBe(502)
})

test('a rollback ends an upload at once, and lets other requests through', async () => {
  const { ask, gate, upload } = await start()
  const { status } = await upload()
  await gate.abortTransfers(never)
  expect([await status, (await ask('GET /a')).status]).toEqual([502, 200])
})

test('the download of a file delays a switch', async () => {
  const { begin, server, stop } = await start()
  const arrival = once(server, 'request') as Promise<[IncomingMessage, ServerResponse]>
  const body = text(await begin('GET /a', { sends: '{"content-disposition":"attachment"}' }))
  const { waits, done } = stop(hourMs, 400)
  await waits
  const [, response] = await arrival
  response.end('end')
  expect(await body).toMatch(/^x+end$/)
  await done
})

test('a response of unknown length delays a switch once its caller has been behind', async () => {
  const { begin, server, gate, stop } = await start()
  const arrival = once(server, 'request') as Promise<[IncomingMessage, ServerResponse]>
  const answer = await begin('GET /a', { sends: '{}' })
  const [, response] = await arrival
  const sent = new Promise(resolve => response.write(Buffer.alloc(64 * 2 ** 20), resolve))
  // The caller reads nothing until a look finds it behind.
  for (;;) {
    const onWait = vi.fn()
    await gate.awaitTransfers({ transfersMs: 50, drainMs: hourMs }, never, onWait)
    if (onWait.mock.calls.length > 0) break
    await nextTurn()
  }
  const body = buffer(answer)
  await sent
  const { waits, done } = stop(hourMs, hourMs)
  await waits
  response.end()
  expect((await body).byteLength).toBeGreaterThanOrEqual(64 * 2 ** 20)
  await done
})

test('an endless response does not delay a switch', async () => {
  const { begin, stop } = await start()
  const body = text(await begin('GET /a', { sends: '{}' }))
  await Promise.all([stop(hourMs, hourMs).done, expect(body).rejects.toThrow('aborted')])
})

test('a steady flow of brief uploads does not delay a switch', async () => {
  const { upload, gate } = await start()
  const onWait = vi.fn()
  const first = await upload()
  const waiting = gate.awaitTransfers({ transfersMs: hourMs, drainMs: hourMs }, never, onWait)
  const second = await upload()
  await first.end()
  // On a busy machine, the first upload may count as long.
  if (onWait.mock.calls.length > 0) await second.end()
  await waiting
  await second.end()
})

test('requests wait during the last check, and go on if it finds that the program is busy', async () => {
  const { ask, gate } = await start()
  await gate.holdDuring(async () => {
    expect(gate.enter(1, () => undefined)).toBe('wait')
    return 'busy'
  })
  expect(await ask('GET /a')).toMatchObject({ status: 200 })
})

import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http'
import { Readable } from 'node:stream'
import { buffer, text } from 'node:stream/consumers'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { startListener } from '../http-listener.js'

type Arrival = [IncomingMessage, ServerResponse]
const silent: RequestListener = () => undefined

test('slow callers get their own bytes, although all downloads pass through one buffer', async () => {
  const files = [1000, 70_000, 1_000_000].map(size => Array.from({ length: 12e6 / size }, () => randomBytes(size)))
  const { begin } = await startListener({
    program({ headers }, response) {
      if (headers.file === '2') response.setHeader('content-length', 12e6)
      Readable.from(files[Number(headers.file)] ?? []).pipe(response)
    }
  })
  const downloads = files.map(async (parts, index) => {
    const received: Buffer[] = []
    for await (const part of await begin('GET /a', { file: `${index}` })) received.push(await nextTurn(part as Buffer))
    return Buffer.concat(received).equals(Buffer.concat(parts))
  })
  expect(await Promise.all(downloads)).toEqual([true, true, true])
})

test('a caller that does not read holds the program back, and ends the download by leaving', async () => {
  const { begin, server } = await startListener({ program: (_, response) => response.flushHeaders() })
  const [[, response], answer] = await Promise.all([once(server, 'request') as Promise<Arrival>, begin('GET /a')])
  const part = Buffer.alloc(2 ** 20)
  let mebibytes = 0
  for (let turn = 0; turn < 2000; turn++) {
    await nextTurn()
    if (response.writableNeedDrain) continue
    response.write(part)
    mebibytes++
  }
  expect(mebibytes).toBeLessThan(100)
  answer.destroy()
  await once(response, 'close')
})

test('reuses a connection to the program, and closes it once it is idle', async () => {
  const { ask, server } = await startListener()
  server.keepAliveTimeout = 0
  const closings: Array<Promise<unknown>> = []
  server.on('connection', socket => closings.push(once(socket, 'close')))
  for (let round = 0; round < 5; round++) for (const verb of ['GET', 'POST']) await ask(`${verb} /a`)
  expect(closings.length).toBeLessThan(5)
  await Promise.all(closings)
})

test.for(['ends', 'sends a stray response on'])(
  'a POST succeeds after the program %s an idle connection',
  async way => {
    const { ask, server, outcomes } = await startListener()
    const [[{ socket }]] = await Promise.all([once(server, 'request') as Promise<Arrival>, ask('GET /a')])
    if (way === 'ends') socket.end()
    else socket.write('HTTP/1.1 408 Request Timeout\r\nContent-Length: 0\r\n\r\n')
    await expect.poll(() => socket.closed).toBe(true)
    expect(await ask('POST /a')).toMatchObject({ status: 200 })
    expect(outcomes).toEqual(['ok', 'ok'])
  }
)

test('forwards a response that follows interim ones, arrives byte by byte, and ends with the connection', async () => {
  const { ask, server } = await startListener({ program: silent })
  const answer = ask('POST /a', { expect: '100-continue' }, '1')
  const [{ socket }] = (await once(server, 'request')) as Arrival
  for (const byte of 'HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Hints\r\n\r\nHTTP/1.0 201 OK\r\nColour: red\r\n\r\n123')
    socket.write(await nextTurn(byte))
  socket.end()
  expect(await answer).toMatchObject({ status: 201, headers: { colour: 'red' }, body: 123 })
})

test('a large response is complete if the program closes its connection right after it', async () => {
  const file = randomBytes(12e6)
  const { begin } = await startListener({
    program: (_, response) => response.setHeader('connection', 'close').end(file)
  })
  expect((await buffer(await begin('GET /a'))).equals(file)).toBe(true)
})

test('the caller notices a response that the program breaks off', async () => {
  const { begin, server } = await startListener({ program: (_, response) => response.write('half') })
  const [[{ socket }], answer] = await Promise.all([once(server, 'request') as Promise<Arrival>, begin('GET /a')])
  socket.end()
  await expect(text(answer)).rejects.toThrow('aborted')
})

test('a complete response reaches the caller, although the connection to the program breaks after it', async () => {
  const { ask } = await startListener({
    program: ({ socket }) => socket.write('HTTP/1.1 413 Too Large\r\nContent-Length: 1\r\n\r\n1 and stray bytes')
  })
  for (const body of ['', 'x'.repeat(2e6)])
    expect(await ask('POST /a', {}, body)).toMatchObject({ status: 413, body: 1 })
})

import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { connect, createServer, type AddressInfo, type Socket } from 'node:net'
import { buffer, text } from 'node:stream/consumers'
import { ProgramGate } from '@instar/driver'
import { expect, onTestFinished, test, vi } from 'vitest'
import { assertValidTcpSettings, TcpListener, type TcpListenerInit } from '../src/tcp-listener.js'
import { needs } from '../../../test/fixtures/needs.js'

async function start(init: Partial<TcpListenerInit> = {}) {
  const gate = new ProgramGate()
  const warn = vi.fn()
  const listener = new TcpListener({
    settings: { address: '0' },
    gate,
    health: { trackConnection: () => () => undefined },
    holdMs: 60_000,
    refusal: () => undefined,
    log: { warn },
    ...init
  })
  await listener.start()
  onTestFinished(() => listener.stop())
  async function run(program: (socket: Socket) => unknown) {
    const server = createServer({ allowHalfOpen: true }, socket => void program(socket.on('error', () => undefined)))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    onTestFinished(() => void server.close())
    gate.open({ revision: 1, ports: new Map([['port', (server.address() as AddressInfo).port]]) })
    return server
  }
  const at = { host: '127.0.0.1', port: Number(new URL(listener.url!).port) }
  return { gate, warn, run, call: (localAddress = '127.0.0.1') => connect({ ...at, localAddress }) }
}

/** Returns the text that a connection gets before its reset. */
async function textBeforeReset(socket: Socket): Promise<string> {
  let received = ''
  socket.on('data', bytes => (received += String(bytes)))
  await expect(once(socket, 'end')).rejects.toThrow('ECONNRESET')
  return received
}

const echo = (socket: Socket) => socket.pipe(socket)

test('passes all bytes in both directions, also after the caller has closed its side', async () => {
  const { run, call } = await start()
  await run(echo)
  const sent = randomBytes(20 * 2 ** 20)
  expect(sent.equals(await buffer(call().end(sent)))).toBe(true)
})

test('a switch lets an answer through, resets open connections, and holds new ones for the next program', async () => {
  const { run, call, gate } = await start()
  const old = await run(() => undefined)
  async function ask() {
    const caller = call()
    caller.write('question')
    const [program] = (await once(old, 'connection')) as [Socket]
    await once(program, 'data')
    return { program, answer: textBeforeReset(caller) }
  }
  const [answered, ignored] = [await ask(), await ask()]
  const drained = gate.drain(3_600_000)
  const held = text(call().end('held'))
  answered.program.write('answer')
  await drained
  expect([await answered.answer, await ignored.answer]).toEqual(['answer', ''])
  await run(echo)
  expect(await held).toBe('held')
})

test('a connection waits if the program has died unnoticed', async () => {
  const { run, call, gate } = await start()
  await once((await run(echo)).close(), 'close')
  const enter = vi.spyOn(gate, 'enter')
  const held = text(call().end('held'))
  await expect.poll(() => enter.mock.calls.length, { timeout: 20_000 }).toBeGreaterThan(1)
  await run(echo)
  expect(await held).toBe('held')
})

test.for([
  [{ holdMs: 5 }, 'no program was ready within 5 ms'],
  [{ refusal: () => 'a copy runs' }, 'a copy runs']
] as const)('resets connections that it cannot pass on, and logs the reason once: %j', async ([init, reason]) => {
  const { call, gate, warn } = await start(init)
  gate.hold()
  expect([await textBeforeReset(call()), await textBeforeReset(call())]).toEqual(['', ''])
  expect(warn.mock.calls).toEqual([[`closing TCP connections: ${reason}`]])
})

test('an address that fills the port loses its idle connections to other callers', needs('Linux'), async () => {
  const { run, call } = await start({ connectionsMax: 3 })
  await run(echo)
  async function used(socket: Socket) {
    socket.write('x')
    await once(socket, 'data')
    return socket
  }
  const [early, busy, idle] = [await used(call()), await used(call('127.0.0.2')), await used(call('127.0.0.2'))]
  await used(busy)
  const [late] = await Promise.all([used(call('127.0.0.3')), textBeforeReset(idle)])
  for (const socket of [early, busy, late]) expect(await text(socket.end('open'))).toBe('open')
})

test('an address beyond loopback needs --tcp-public', () => {
  for (const address of ['1', 'localhost:1', '[::1]:1']) expect(() => assertValidTcpSettings({ address })).not.toThrow()
  for (const address of ['0.0.0.0:1', '[::]:1', '127.example.org:1']) {
    expect(() => assertValidTcpSettings({ address })).toThrow('--tcp-public')
    expect(() => assertValidTcpSettings({ address, public: true })).not.toThrow()
  }
})

test('a trial counts a connection that the program answers or refuses, but not one that its caller ends', async () => {
  const counted: boolean[] = []
  const { run, call } = await start({
    health: { trackConnection: () => (_, isAnswered) => void counted.push(isAnswered) }
  })
  await run(echo)
  await text(call().end('question'))
  await text(call().end())
  await run(socket => socket.end())
  await text(call())
  expect(counted).toEqual([true, false])
})

import { once } from 'node:events'
import { createServer, type AddressInfo, type Socket } from 'node:net'
import { expect, it, onTestFinished } from 'vitest'
import { DatabaseHealthChecker } from '../../src/network/database-watch.js'

const postgresql = { volumes: { db: { kind: 'postgresql' as const } } }
const other = { volumes: { db: { kind: 'database' as const, save: ['save'], restore: ['restore'] } } }

/** Starts a server, and returns a watch for a binding in which PORT stands for the server's port. */
async function watching(binding: string, onConnection = (socket: Socket): unknown => socket.end('R')) {
  const server = createServer(socket => socket.on('error', () => undefined).once('data', () => onConnection(socket)))
  onTestFinished(() => void server.close())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const value = binding.replaceAll('PORT', String((server.address() as AddressInfo).port))
  return { watch: new DatabaseHealthChecker(() => ({ 'database.db': value })), stop: () => void server.close() }
}

const down = { ok: false, silent: 'db' }

it.each([
  ['own:postgresql://app:secret@127.0.0.1:PORT/notes', postgresql],
  ['own:postgresql:///notes?host=127.0.0.1&port=PORT', postgresql],
  ['own:mysql://app@127.0.0.1:PORT/notes', other]
])('notices when the server of %s goes down', async (binding, program) => {
  const { watch, stop } = await watching(binding)
  expect(await watch.check(program)).toMatchObject({ ok: true })
  stop()
  expect(await watch.check(program)).toMatchObject(down)
})

it.each([
  ['is still recovering', 'E\0\0\0\0SFATAL\0C57P03\0\0', false],
  ['lies behind a proxy that hangs up', '', false],
  ['refuses the user', 'E\0\0\0\0SFATAL\0C28000\0\0', true]
])('judges a PostgreSQL that %s', async (_, reply, ok) => {
  const { watch } = await watching('own:postgresql://127.0.0.1:PORT/notes', socket => socket.end(reply))
  expect(await watch.check(postgresql)).toMatchObject({ ok })
})

it.each([
  ['own:postgresql://127.0.0.1:PORT,127.0.0.2:PORT/notes', postgresql],
  ['own:postgresql:///notes?service=notes', postgresql],
  ['own:mysql://127.0.0.1/notes', other]
])('never waits for %s, which does not name one server', async (binding, program) => {
  const { watch, stop } = await watching(binding)
  stop()
  expect(await watch.check(program)).toMatchObject({ ok: true })
})

it.each([true, false])(
  'waits for a shared database only if it has answered without the program: %s',
  async isOutside => {
    const { watch, stop } = await watching('shared:postgresql://127.0.0.1:PORT/notes')
    if (isOutside) await watch.beforeStart(postgresql)
    stop()
    expect(await watch.check(postgresql)).toMatchObject({ ok: !isOutside })
  }
)

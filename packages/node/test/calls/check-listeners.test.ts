import { once } from 'node:events'
import { createServer as createHttpServer } from 'node:http'
import { createServer, type AddressInfo, type Server, type Socket } from 'node:net'
import { it, type TestContext } from 'vitest'
import { checkListener } from '../../src/calls/check-listeners.js'

const tcp = (onConnection: (socket: Socket) => unknown) => () =>
  createServer(socket => void onConnection(socket.on('error', () => socket.destroy())))
const http =
  (status: number, headers = {}) =>
  () =>
    createHttpServer((_, response) => void response.writeHead(status, headers).end())
const [greets, waits, closes] = [
  tcp(socket => socket.write('hello')),
  tcp(() => undefined),
  tcp(socket => socket.end())
]

async function portOf(server: Server, { onTestFinished }: TestContext): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  return (server.address() as AddressInfo).port
}

it.concurrent.for<[string, string, () => Server, () => Server, string | undefined]>([
  [
    'fails a listener that refuses what the program answers',
    'http',
    http(200),
    http(403),
    'it answered with status 403'
  ],
  [
    "passes a listener that returns the program's refusal",
    'http',
    http(403),
    http(403, { 'instar-version': 1 }),
    undefined
  ],
  ['does not blame a listener for a broken program', 'http', http(500), http(502), undefined],
  ['passes a listener that returns the greeting', 'tcp', greets, greets, undefined],
  ['passes a listener whose program waits for its caller', 'tcp', waits, waits, undefined],
  ['fails a listener that closes what the program keeps open', 'tcp', waits, closes, 'it closed the connection'],
  ['does not blame a listener for a program that closes each connection', 'tcp', closes, closes, undefined]
])('%s', { timeout: 30_000 }, async ([, scheme, program, listener, failure], context) => {
  const service = { host: '127.0.0.1', port: await portOf(program(), context) }
  const url = `${scheme}://127.0.0.1:${await portOf(listener(), context)}`
  context.expect(await checkListener({ url, path: '/', headers: {}, service }, context.signal)).toBe(failure)
})

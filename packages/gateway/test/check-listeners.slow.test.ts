import { once } from 'node:events'
import { createServer as createHttpServer, type IncomingMessage } from 'node:http'
import { createServer, type AddressInfo, type Server, type Socket } from 'node:net'
import { expect, it, type TestContext } from 'vitest'
import { checkListener, listAccessTestCases } from '../src/check-listeners.js'
import { startListener } from './http-listener.js'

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
    'it answered with status 403 (a caller with Instar-Token)'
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
])('%s', async ([, scheme, program, listener, failure], context) => {
  const service = { host: '127.0.0.1', port: await portOf(program(), context) }
  const url = `${scheme}://127.0.0.1:${await portOf(listener(), context)}`
  context.expect(await checkListener({ url, path: '/', secret: 'secret', service }, context.signal)).toBe(failure)
})

const origins = ['https://app.example.org']
const hasToken = ({ url, rawHeaders }: IncomingMessage) => `${url} ${rawHeaders.join()}`.includes('secret')

it.concurrent.for<[string, (request: IncomingMessage) => unknown]>([
  ['401 (a caller with a bearer token)', ({ headers }) => headers.authorization],
  ['401 (a token in the URL)', ({ url }) => url === '/?a=1&instar-token=secret'],
  ['401 (a local caller without a token)', request => !hasToken(request)],
  ['401 (a caller with Instar-Token behind a proxy)', ({ headers }) => headers['x-forwarded-for']],
  ['401 (a CORS preflight)', ({ method }) => method === 'OPTIONS'],
  ['401 (an allowed web page)', ({ method, headers }) => method === 'GET' && headers.origin],
  ['did not allow the origin (an allowed web page)', () => false]
])('fails a listener for one kind of access: %s', async ([failure, refuses], context) => {
  const listener = createHttpServer((request, response) => {
    if (refuses(request)) response.writeHead(401)
    else if (request.method === 'OPTIONS') response.writeHead(204, { 'access-control-allow-origin': origins[0] })
    else response.writeHead(200, { 'instar-version': 1 })
    response.end()
  })
  const url = `http://127.0.0.1:${await portOf(listener, context)}`
  const checked = { url, path: '/?a=1', secret: 'secret', origins, service: async () => true }
  context.expect(await checkListener(checked, context.signal)).toContain(failure)
})

it.for([{}, { requireToken: true }, { public: true }])(
  'passes the real listener with %o, although its program refuses all callers',
  async (rules, { signal }) => {
    const seen: unknown[] = []
    const { port, server, tokens } = await startListener({
      settings: { ...rules, origins },
      program({ url, headers, socket }, response) {
        seen.push(url, ...Object.entries(headers))
        // Some web servers close the connection for a host name that they do not know.
        if (headers.host?.startsWith('127.') === true) response.writeHead(401).end()
        else socket.destroy()
      }
    })
    const { secret } = await tokens.create({ name: 'check', scope: 'read' })
    const service = { host: '127.0.0.1', port: (server.address() as AddressInfo).port }
    const checked = { ...rules, origins, url: `http://127.0.0.1:${port}`, path: '/', secret, service }
    expect(await checkListener(checked, signal)).toBeUndefined()
    expect(seen.join()).toContain('instar-caller')
    expect(seen.join()).not.toMatch(RegExp(`${secret}|instar-check,`))
  }
)

it('does not blame a listener whose callers without a token have used up their limit', async ({ signal }) => {
  const { port, server, tokens, raw, ask } = await startListener({
    requestsMax: 3,
    program: ({ url }, response) => (url === '/hang' ? undefined : void response.end())
  })
  raw('GET /hang HTTP/1.1\r\nHost: localhost\r\n\r\n')
  await once(server, 'request')
  expect((await ask('GET /')).status).toBe(503)
  const { secret } = await tokens.create({ name: 'check', scope: 'read' })
  const checked = { url: `http://127.0.0.1:${port}`, path: '/', secret, service: async () => true }
  expect(await checkListener(checked, signal)).toBeUndefined()
})

it('expects local callers only at an address that includes loopback', () => {
  const takesLocal = (host: string) =>
    listAccessTestCases({ url: `http://${host}:80`, path: '/', secret: '' }).some(({ name }) => name.includes('local'))
  const local = ['127.0.0.1', '0.0.0.0', '[::]', '[::1]']
  expect([...local, '192.0.2.7', '[2001:db8::1]'].filter(takesLocal)).toEqual(local)
})

// The dashboard's server runs outside the peer. So the page survives a restart of the peer, and costs the peer nothing while it is closed.
// The server serves the page's files, and proxies a few routes to the control API. The browser never gets the secret of the control API.
import { hash, randomBytes, timingSafeEqual } from 'node:crypto'
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { createServer, request, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { pipeline } from 'node:stream/promises'
import { InstarError, instarVersion, messageOf, omitUndefined } from '@instar/formats'
import { instarReleaseHeader, readControlApiAccess } from '@instar/node/control'

export interface DashboardInit {
  /** The peer's data directory. The peer does not have to be running. */
  readonly dataDirectory: string
  /** The port on 127.0.0.1. Default: a free one. */
  readonly port?: number | undefined
}

export interface Dashboard {
  /** The address of the page. Its fragment contains the secret. */
  readonly url: string
  readonly close: () => Promise<void>
}

/** The static files of the page, by URL path. They contain no data of the peer, so they are served without the secret. */
const staticFiles = new Map([
  ['/', { name: 'index.html', type: 'text/html' }],
  ['/main.js', { name: 'main.js', type: 'text/javascript' }],
  ['/style.css', { name: 'style.css', type: 'text/css' }],
  ['/icon.svg', { name: 'icon.svg', type: 'image/svg+xml' }]
])

/**
 * The routes of the control API that the page may use. The other routes are blocked, because they call the service, change its
 * configuration or stop the peer.
 */
const allowedRoutes = new Set([
  ...['overview', 'status', 'names', 'peers', 'roll-out', 'history', 'why', 'log'].map(name => `GET /v1/${name}`),
  ...['approve', 'hold', 'resume', 'roll-back'].map(name => `POST /v1/${name}`)
])

const securityHeaders = new Map([
  [
    'content-security-policy',
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'"
  ],
  ['cross-origin-opener-policy', 'same-origin'],
  ['cross-origin-resource-policy', 'same-origin'],
  ['x-content-type-options', 'nosniff'],
  ['cache-control', 'no-store']
])

/** Matches the allowed `Host` headers. Any port is allowed, because an SSH tunnel can use a different port. */
const loopbackHost = /^(127\.0\.0\.1|localhost|\[::1\])(:\d+)?$/

/** Serves the page of a peer on loopback, with a new secret. @throws InstarError `BadInput` if the port cannot be used */
export async function serveDashboard({ dataDirectory, port = 0 }: DashboardInit): Promise<Dashboard> {
  const secret = randomBytes(24).toString('base64url')
  const server = createServer((incoming, response) => {
    handleRequest(incoming, response, dataDirectory, secret).catch(() => {
      if (response.headersSent) response.destroy()
      else sendError(response, 503, 'The peer does not respond. Check that it runs.')
    })
  })
  try {
    await once(server.listen(port, '127.0.0.1'), 'listening')
  } catch (cause) {
    const message = `The page cannot listen on port ${port} (${messageOf(cause)}): choose another one with --port.`
    throw new InstarError('BadInput', message, { cause })
  }
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/#secret=${secret}`,
    async close() {
      server.close().closeAllConnections()
      await once(server, 'close')
    }
  }
}

async function handleRequest(
  incoming: IncomingMessage,
  response: ServerResponse,
  directory: string,
  secret: string
): Promise<void> {
  const { host = '', origin = `http://${host}`, authorization = '' } = incoming.headers
  const [path = ''] = (incoming.url ?? '').split('?')
  response.setHeaders(securityHeaders)
  const file = incoming.method === 'GET' ? staticFiles.get(path) : undefined
  // The secret is sent in a header, not in a cookie. A browser sends cookies to all ports of a host, so a cookie would also reach the
  // servers of other users on this machine.
  const hasSecret = timingSafeEqual(
    hash('sha256', authorization, 'buffer'),
    hash('sha256', `Bearer ${secret}`, 'buffer')
  )
  // Check the `Host` and `Origin` headers. Another web site can send requests to loopback (CSRF), or make its own name resolve to 127.0.0.1
  // (DNS rebinding).
  if (!loopbackHost.test(host) || origin !== `http://${host}`)
    sendError(response, 403, 'Only the page itself may send requests, and only to 127.0.0.1.')
  else if (file !== undefined) {
    const content = await readFile(new URL(`../dist/bundled/${file.name}`, import.meta.url))
    response.writeHead(200, { 'content-type': `${file.type}; charset=utf-8` }).end(content)
  } else if (!hasSecret)
    sendError(response, 401, 'The secret is missing or outdated. Use the whole address that `instar open` prints.')
  else if (allowedRoutes.has(`${incoming.method} ${path}`)) await forwardToControlApi(incoming, response, directory)
  else sendError(response, 404, 'The page has no such route.')
}

async function forwardToControlApi(
  incoming: IncomingMessage,
  response: ServerResponse,
  directory: string
): Promise<void> {
  // Read the control secret for each request, because the peer creates a new one at each start.
  const { socketPath, authorization } = await readControlApiAccess(directory)
  const headers = {
    authorization,
    [instarReleaseHeader]: instarVersion,
    ...omitUndefined({ 'content-type': incoming.headers['content-type'] })
  }
  const peerResponse = await new Promise<IncomingMessage>((resolve, fail) => {
    const sent = request({ socketPath, method: incoming.method, path: incoming.url, headers, agent: false }, resolve)
    response.on('close', () => sent.destroy())
    // Never forward the body of a GET. It would be sent without a length, so the peer would read it as a second request.
    if (incoming.method === 'GET') sent.on('error', fail).end()
    else incoming.pipe(sent.on('error', fail))
  })
  await pipeline(
    peerResponse,
    response.writeHead(peerResponse.statusCode ?? 502, { 'content-type': 'application/json' })
  )
}

function sendError(response: ServerResponse, status: number, message: string): void {
  response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify({ error: { message } }))
}

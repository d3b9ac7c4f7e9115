import { once } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { createServer, request, type IncomingMessage, type RequestListener } from 'node:http'
import { connect, type AddressInfo, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import type { CallError } from '@instar/formats'
import { ProgramGate } from '@instar/driver'
import { openDataDirectory } from '@instar/network/store'
import { pino } from 'pino'
import { expect, onTestFinished } from 'vitest'
import { GrpcConnection } from '../src/grpc/grpc-connection.js'
import type { ServedAssets } from '../src/http/assets.js'
import { IdempotencyKeyStore } from '../src/http/idempotency-key-store.js'
import { defaultHttpLimits, type HttpLimits } from '../src/http/limits.js'
import { HttpListener } from '../src/http/listener.js'
import type { ServedVersionsSnapshot } from '../src/http/route-request.js'
import type { HttpSettings } from '../src/http/settings.js'
import type { RecentReadSampler } from '../src/replay/read-sample.js'
import type { Router } from '../src/rpc/router.js'
import type { Subscribe } from '../src/rpc/watch/subscription.js'
import { createAccess } from './access-kit.js'

interface Options extends Partial<HttpLimits> {
  readonly settings?: Partial<HttpSettings>
  readonly assets?: ServedAssets
  readonly holdMs?: number
  readonly sample?: RecentReadSampler
  readonly refusal?: CallError
  /** The request handler of the fake program. By default, it responds with the request's URL and headers. */
  readonly program?: RequestListener
  /** If set, a gRPC server on this port acts as the program, instead of the HTTP server. */
  readonly grpcPort?: number
  /** The versions and routes that the peer serves. Default: version 1, with two routes. */
  readonly serving?: ServedVersionsSnapshot
  /** Handles the calls that would go to the host process. */
  readonly router?: Router
  /** Opens subscriptions. If this is set, the listener treats the service as a class, and otherwise as a program. */
  readonly subscribe?: Subscribe
}

const methods = [
  { name: 'read', kind: 'query', http: { verb: 'GET', path: '/notes/{id}' } },
  { name: 'secrets', kind: 'query', http: { verb: 'GET', path: '/notes/secrets' } }
] as const
const served: ServedVersionsSnapshot = {
  running: 1,
  contractIdOf: () => undefined,
  routes: {
    entries: [{ version: 1, revision: 1, className: 'Notes', chainId: '', state: 'served' }],
    served: [1, 1],
    newest: 1
  },
  facades: [{ revision: 1, role: 'object', className: 'Notes', implementation: '', methods }]
}

const echo: RequestListener = ({ url, headers }, response) =>
  response.setHeader('access-control-allow-origin', '*').end(JSON.stringify({ url, headers }))

/** Starts a listener in front of an HTTP server that acts as the program. Both stop when the test ends. */
export async function startListener({
  settings,
  assets,
  holdMs = 60_000,
  refusal,
  sample,
  program = echo,
  grpcPort,
  serving = served,
  router = () => Promise.reject(new Error('this test has no host')),
  subscribe,
  ...given
}: Options = {}) {
  const root = await mkdtemp(join(tmpdir(), 'instar-http-'))
  const directory = await openDataDirectory(root)
  const limits = { ...defaultHttpLimits, stopMs: 0, ...given }
  const keys = await IdempotencyKeyStore.open(directory.paths.httpKeys, limits.keysMax, () => 1)
  const { access, tokens, clock } = await createAccess()
  const server = createServer(program).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const gate = new ProgramGate()
  const open = () =>
    gate.open({ revision: 1, ports: new Map([['port', grpcPort ?? (server.address() as AddressInfo).port]]) })
  if (subscribe === undefined) open()
  const outcomes: string[] = []
  const listener = new HttpListener({
    limits,
    holdMs,
    keys,
    access,
    sample,
    programGate: gate,
    log: pino({ enabled: false }),
    settings: { address: '0', ...settings },
    assets: () => assets,
    served: () => serving,
    isProgram: () => subscribe === undefined,
    isGrpc: () => grpcPort !== undefined,
    http2: { isExpected: () => grpcPort !== undefined, serve: (...given) => new GrpcConnection(...given) },
    rpc: {
      router,
      subscribe: subscribe ?? (() => expect.unreachable('a program has no subscriptions')),
      received: { add: (_caller, _header, outcome) => void outcomes.push(outcome) }
    },
    health: { selectWindow: () => undefined, recordResponse: () => undefined, recordAbandonedCall: () => undefined },
    refuseCommands: () => refusal,
    now: () => performance.now()
  })
  const at = { host: '127.0.0.1', port: Number(new URL(await listener.start()).port) }
  onTestFinished(async () => {
    await listener.stop()
    server.close().closeAllConnections()
    await Promise.all([keys.close(), directory.close()])
    await rm(root, { recursive: true })
  })

  function begin(line: string, headers: Record<string, string> = {}, body?: string): Promise<IncomingMessage> {
    const [method, path] = line.split(' ')
    return new Promise((resolve, reject) =>
      request({ ...at, method, path, headers }, resolve)
        .on('error', reject)
        .end(body)
    )
  }
  async function ask(...args: Parameters<typeof begin>) {
    const response = await begin(...args)
    const body = JSON.parse((await text(response)) || 'null') as unknown
    return { status: response.statusCode, headers: response.headers, body }
  }
  function raw(bytes: string, localAddress = '127.0.0.1'): Socket {
    const socket = connect({ ...at, localAddress }).on('error', () => socket.destroy())
    socket.write(bytes)
    return socket
  }
  return { ...at, begin, ask, raw, gate, open, server, listener, tokens, clock, outcomes }
}

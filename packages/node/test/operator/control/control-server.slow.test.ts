import { once } from 'node:events'
import { mkdir, readFile, rm, stat, symlink, writeFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { text } from 'node:stream/consumers'
import { CallError, InstarError, manifestBytesMax } from '@instar/formats'
import { createTemporaryFolder } from '@instar/disk'
import { pino } from 'pino'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { requestJson, sendRequest } from './control-client.js'
import { createFakePeerControl, sampleBundleId, sampleStatus } from './fake-peer-control.js'
import { instarReleaseHeader, readControlApiAccess } from '../../../src/operator/control/control-access.js'
import { ControlServer } from '../../../src/operator/control/control-server.js'
import { findControlSocket } from '../../../src/operator/control/control-socket.js'
import { controlRoutes } from '../../../src/operator/control/routes/table.js'
import { controlApiSchemas } from '../../../src/operator/schema/components.js'
import type { ControlEvent } from '../../../src/operator/schema/events.js'

let directory: string
let fake: ReturnType<typeof createFakePeerControl>
let server: ControlServer

beforeEach(async () => {
  directory = createTemporaryFolder('instar-control-')
  fake = createFakePeerControl()
  server = serverIn(directory)
  await server.start()
})

afterEach(async () => {
  await server.stop()
  await rm(directory, { recursive: true })
})

const serverIn = (dataDirectory: string) =>
  new ControlServer({ control: fake, dataDirectory, instar: '0.1.0', log: pino({ enabled: false }), now: () => 0 })
const send = async (method: string, path: string, body?: unknown) =>
  requestJson(await readControlApiAccess(directory), method, path, body)

/** A valid request for each route: its path, its body, and the `PeerControl` call that it must cause. */
const good: Record<string, [path: string, body: unknown, asked: string]> = {
  status: ['/v1/status', undefined, 'status'],
  peers: ['/v1/peers?after=12D3&limit=5', undefined, 'peers {"after":"12D3","limit":5}'],
  overview: ['/v1/overview', undefined, 'overview'],
  rollOut: ['/v1/roll-out?version=2', undefined, 'rollOut 2 100'],
  history: ['/v1/history?version=2&peers=a,b', undefined, 'history 2 a b'],
  why: ['/v1/why?peer=12D3KooWother', undefined, 'why 12D3KooWother'],
  contract: ['/v1/contract?class=Set&version=1', undefined, 'contract {"class":"Set","version":1,"timeoutMs":10000}'],
  names: ['/v1/names', undefined, 'names'],
  ticket: ['/v1/ticket', undefined, 'ticket'],
  log: ['/v1/log?lines=5', undefined, 'log 5'],
  rehearse: ['/v1/rehearsals', { version: 2 }, 'rehearse 2'],
  copyForBackup: ['/v1/backups', undefined, 'backup'],
  collectGarbage: ['/v1/gc', { dryRun: true }, 'gc true'],
  approve: ['/v1/approve', { version: 2 }, 'approve 2'],
  hold: ['/v1/hold', {}, 'hold all'],
  retire: ['/v1/retire', { version: 1 }, 'retire 1'],
  rollBack: ['/v1/roll-back', { version: 2 }, 'rollBack 2'],
  resume: ['/v1/resume', { version: 2 }, 'resume 2'],
  policy: ['/v1/policy', undefined, 'policy'],
  config: ['/v1/config', undefined, 'config'],
  changeConfig: ['/v1/config', { set: { KEY: 'value' } }, 'changeConfig'],
  restart: ['/v1/restart', {}, 'restart'],
  timers: ['/v1/timers?limit=5', undefined, 'timers 5'],
  clearTimers: ['/v1/clear-timers', { version: 2 }, 'clearTimers {"version":2}'],
  queuedCalls: ['/v1/outbox?limit=5&peer=other', undefined, 'queuedCalls 5 other'],
  clearQueuedCalls: ['/v1/clear-outbox', { ids: ['a'] }, 'clearQueuedCalls {"ids":["a"]}'],
  deadLetters: ['/v1/dead-letters?limit=5&peer=other', undefined, 'deadLetters 5 other'],
  retryDeadLetters: ['/v1/retry-dead-letters', { target: { all: true } }, 'retryDeadLetters {"all":true} false'],
  dropDeadLetters: ['/v1/drop-dead-letters', { ids: ['a'] }, 'dropDeadLetters {"ids":["a"]}'],
  changePolicy: [
    '/v1/policy',
    { set: { highestVersion: null }, unset: ['windows'] },
    'changePolicy {"set":{"highestVersion":null},"unset":["windows"]}'
  ],
  call: ['/v1/calls', { method: 'contains', args: [1] }, 'call {"method":"contains","args":[1],"timeoutMs":10000}'],
  stop: ['/v1/stop', undefined, 'stop'],
  catchUp: ['/v1/catch-up', undefined, 'catchUp'],
  trustDocuments: ['/v1/trust', undefined, 'trustDocuments'],
  submit: ['/v1/documents', { documents: ['AQID', 'AQ=='], descriptor: 'AQI=' }, 'submit 3+1 descriptor 2'],
  announcements: ['/v1/announcements', undefined, 'announcements'],
  hear: ['/v1/announcements', { announcements: [{ envelope: 'AQI=', ageMs: 9 }] }, 'hear 2 bytes 9 ms'],
  submitCertificate: ['/v1/certificates', { certificate: 'AQID' }, 'submitCertificate 3'],
  bundle: [`/v1/bundles/${sampleBundleId}`, undefined, 'bundle bbbb'],
  putManifest: [`/v1/bundles/${sampleBundleId}/manifest`, new Uint8Array(7), 'putManifest 7 bytes'],
  putFiles: [`/v1/bundles/${sampleBundleId}/files`, new Uint8Array(600_000), 'putFiles 600000 bytes'],
  makeDeltas: [`/v1/bundles/${sampleBundleId}/deltas?base=${sampleBundleId}`, undefined, 'makeDeltas bbbb'],
  copies: [`/v1/bundles/${sampleBundleId}/copies?keeper=two`, undefined, 'copies two'],
  putFile: [
    `/v1/bundles/${sampleBundleId}/file?path=lib/a.js`,
    new Uint8Array(600_000),
    'putFile lib/a.js 600000 bytes'
  ]
}

/** Simulates the exit of the process by calling `release` after the first request. */
function releaseWhenAsked(): void {
  if (fake.asked.length === 0) setImmediate(releaseWhenAsked)
  else setImmediate(() => server.release())
}

describe('every route', () => {
  it.each(controlRoutes.map(route => [route.name, route] as const))(
    '%s calls the peer, and its answer matches the schema',
    async (name, route) => {
      const [path, body, asked] = good[name]!
      if (route.untilEnded === true) setImmediate(releaseWhenAsked)
      const answer = await send(route.method, path, body)
      expect(answer.status).toBe(200)
      expect(controlApiSchemas[route.answer].parse(answer.body)).toEqual(answer.body)
      expect(fake.asked).toEqual([asked])
    }
  )

  it('is described in the OpenAPI document', async () => {
    const { body } = await send('GET', '/openapi.json')
    const document = body as { openapi: string; paths: Record<string, Record<string, unknown>> }
    expect(document.openapi).toBe('3.1.0')
    for (const route of controlRoutes) expect(document.paths[route.path]).toHaveProperty(route.method.toLowerCase())
    expect(document.paths).toHaveProperty(['/v1/events', 'get'])
    expect(document.paths).toHaveProperty(['/metrics', 'get'])
    expect(document.paths).toHaveProperty(['/openapi.json', 'get'])
    await expect(JSON.stringify(document, undefined, 2) + '\n').toMatchFileSnapshot(
      '../../../../../docs/control-api.openapi.json'
    )
  })
})

describe('a caller', () => {
  const headersOf = async (headers: Record<string, string>) => ({
    authorization: (await readControlApiAccess(directory)).authorization,
    ...headers
  })
  const statusOf = async (method: string, path: string, headers: Record<string, string>) => {
    const response = await sendRequest({ socketPath: server.path!, method, path, headers })
    response.resume()
    return response.statusCode
  }

  it('gets all members of a roll-out if it is the command of 0.4.0', async () => {
    await statusOf('GET', '/v1/roll-out?version=2', await headersOf({ [instarReleaseHeader]: '0.4.0' }))
    expect(fake.asked).toEqual(['rollOut 2 Infinity'])
  })

  it('without the secret is refused by all routes', async () => {
    const others = ['/v1/events', '/metrics', '/openapi.json', '/nowhere'].map(path => ['GET', path] as const)
    for (const [method, path] of [
      ...controlRoutes.map(({ method, name }) => [method, good[name]![0]] as const),
      ...others
    ]) {
      expect(await statusOf(method, path, {}), path).toBe(401)
      expect(await statusOf(method, path, { authorization: 'Bearer guessed' }), path).toBe(401)
    }
    expect(fake.asked).toEqual([])
  })

  it('finds the secret as a header in a private file, which changes at each start and is deleted when the server stops', async () => {
    const path = join(directory, 'control.auth')
    expect((await stat(path)).mode & 0o777).toBe(0o600)
    const before = await readFile(path, 'utf8')
    expect(before).toMatch(/^Authorization: Bearer [\w-]{43}\n$/)
    await server.stop()
    await expect(stat(path)).rejects.toThrow('ENOENT')
    const next = serverIn(directory)
    await next.start()
    expect(await readFile(path, 'utf8')).not.toBe(before)
    await next.stop()
  })

  it.each([
    [{ origin: 'https://evil.example' }, 403],
    [{ origin: 'http://localhost:3000' }, 403],
    [{ origin: 'null' }, 403],
    [{ host: 'evil.example' }, 403],
    [{ host: 'evil.example', origin: 'http://evil.example' }, 403],
    [{ host: '127.0.0.1.evil.example:80' }, 403],
    [{ host: 'localhost:8080', origin: 'http://localhost:8080' }, 200],
    [{ host: '[::1]:8080' }, 200]
  ])('that has the secret and sends %j gets %i', async (headers, status) => {
    expect(await statusOf('GET', '/v1/ticket', await headersOf(headers))).toBe(status)
  })

  it('gets an answer while another program opens many connections without the secret', async () => {
    const sockets = Array.from({ length: 200 }, () => connect(server.path!).on('error', () => undefined))
    await once(sockets[0]!, 'close')
    expect((await send('GET', '/v1/ticket')).status).toBe(200)
    expect(sockets.at(-1)!.destroyed).toBe(false)
    for (const socket of sockets) socket.destroy()
  })
})

it('the response to `stop` stays open until the peer has ended, even after the server stops', async () => {
  const { socketPath, authorization } = await readControlApiAccess(directory)
  const response = await sendRequest({ socketPath, method: 'POST', path: '/v1/stop', headers: { authorization } })
  const answer = text(response)
  await server.stop()
  await expect(stat(socketPath)).rejects.toThrow('ENOENT')
  expect(response.complete).toBe(false)
  server.release()
  expect(JSON.parse(await answer)).toEqual({ done: true })
})

describe('bad input', () => {
  it.each([
    ['POST', '/v1/approve', {}, 'body.version'],
    ['POST', '/v1/approve', { version: 'two' }, 'body.version'],
    ['POST', '/v1/policy', { set: { highest: 3 } }, 'highest'],
    ['POST', '/v1/policy', { set: { windows: [{ days: ['sat'], from: '1:00', to: '02:00', zone: 'UTC' }] } }, 'from'],
    ['POST', '/v1/policy', { set: { windows: [{ days: ['sat'], from: '01:00', to: '02:00', zone: 'Mars' }] } }, 'Mars'],
    ['POST', '/v1/approve', undefined, 'body'],
    ['POST', '/v1/hold', { version: 0 }, 'body.version'],
    ['POST', '/v1/approve', '{"version":', 'JSON'],
    ['POST', '/v1/documents', { documents: ['not base64!'] }, 'body.documents.0'],
    ['POST', '/v1/calls', { method: '', args: [] }, 'body.method'],
    ['POST', '/v1/calls', { method: 'm', args: 'x' }, 'body.args'],
    ['GET', '/v1/log?lines=many', undefined, 'query.lines'],
    ['GET', '/v1/why?peer=', undefined, 'query.peer'],
    ['GET', '/v1/peers?limit=501', undefined, 'query.limit'],
    ['GET', '/v1/bundles/short', undefined, '64 hexadecimal digits'],
    ['PUT', `/v1/bundles/${sampleBundleId}/manifest`, { not: 'bytes' }, 'application/octet-stream'],
    ['PUT', `/v1/bundles/${sampleBundleId}/file`, new Uint8Array(1), 'query.path']
  ])('%s %s %j is refused with one sentence', async (method, path, body, named) => {
    const answer = await send(method, path, body)
    const { error } = controlApiSchemas.Error.parse(answer.body)
    expect(answer.status).toBe(400)
    expect(error.code).toBe('BadInput')
    expect(error.message).toContain(named)
    expect(error.message).toMatch(/^[^\n]+\.$/)
    expect(fake.asked).toEqual([])
  })

  it('refers to the OpenAPI document if the path is unknown', async () => {
    const answer = await send('GET', '/v2/status')
    expect(answer.status).toBe(404)
    expect(answer.body).toMatchObject({
      error: { code: 'BadInput', message: expect.stringContaining('/openapi.json') as string }
    })
  })

  it('refuses a manifest above the maximum size', async () => {
    const answer = await send('PUT', `/v1/bundles/${sampleBundleId}/manifest`, new Uint8Array(manifestBytesMax + 1))
    expect(answer).toMatchObject({ status: 422, body: { error: { code: 'BundleInvalid' } } })
  })
})

describe('failures of the peer', () => {
  it.each([
    [new InstarError('UnknownVersion', 'No version 9.', { detail: { version: 9 } }), 404, { version: 9 }],
    [new InstarError('DiskFull', 'The disk is full.'), 507, {}],
    [new InstarError('HostFailed', 'The host failed.'), 500, {}],
    [
      new CallError('Retired', { message: 'Version 1 is retired.', served: [2, 3] }),
      410,
      { served: [2, 3], executed: 'no' }
    ]
  ])('the caller receives the code, message and detail of %s', async (thrown, status, detail) => {
    fake.failWith = thrown
    const answer = await send('POST', '/v1/approve', { version: 9 })
    expect(answer.status).toBe(status)
    expect(answer.body).toMatchObject({ error: { code: thrown.code, message: thrown.message, detail } })
  })

  it('the caller receives only the message of an unexpected error, and no stack trace', async () => {
    fake.failWith = new TypeError('x is not a function')
    const answer = await send('GET', '/v1/ticket')
    expect(answer.status).toBe(500)
    expect(JSON.stringify(answer.body)).toMatch(/Internal.*x is not a function/)
    expect(JSON.stringify(answer.body)).not.toContain('.ts:')
  })
})

describe('events', () => {
  /** Reads events until there are `count` of them. */
  async function readEvents(count: number, then: (event: ControlEvent) => void): Promise<ControlEvent[]> {
    const { socketPath, authorization } = await readControlApiAccess(directory)
    const response = await sendRequest({ socketPath, path: '/v1/events', headers: { authorization } })
    const events: ControlEvent[] = []
    for await (const line of createInterface({ input: response })) {
      if (!line.startsWith('data: ')) continue
      const event = controlApiSchemas.ControlEvent.parse(JSON.parse(line.slice('data: '.length)))
      events.push(event)
      if (events.length === count) break
      then(event)
    }
    response.destroy()
    return events
  }

  it('begin with the status, report changes, and include the new status', async () => {
    let hasEmitted = false
    const events = await readEvents(4, () => {
      if (hasEmitted) return
      hasEmitted = true
      fake.emit({ type: 'phase', at: '2026-01-01T00:00:00.000Z', version: 2, phase: 'draining' })
      fake.emit({ type: 'stage', at: '2026-01-01T00:00:00.000Z', version: 2, stage: 'drained' })
      fake.emit({ type: 'status', at: '2026-01-01T00:00:00.000Z', status: sampleStatus })
    })
    expect(events.map(event => event.type)).toEqual(['status', 'phase', 'stage', 'status'])
    expect(events[0]).toMatchObject({ status: sampleStatus })
  })

  it('contain a large status only once, even if it fills the buffer', async () => {
    const status = { ...sampleStatus, problems: ['x'.repeat(1_000_000)] }
    fake.status = () => status
    const events = await readEvents(2, () =>
      fake.emit({ type: 'problem', at: '2026-01-01T00:00:00.000Z', problem: 'new' })
    )
    expect(events.map(event => event.type)).toEqual(['status', 'problem'])
  })

  it('contain only the newest status for a reader that was too slow', async () => {
    const status = { ...sampleStatus, problems: ['x'.repeat(1_000_000)] }
    fake.status = () => status
    const { socketPath, authorization } = await readControlApiAccess(directory)
    const response = await sendRequest({ socketPath, path: '/v1/events', headers: { authorization } })
    for (let newest = 3; newest <= 100; newest++)
      fake.emit({ type: 'status', at: '2026-01-01T00:00:00.000Z', status: { ...status, newest } })
    const seen: number[] = []
    for await (const line of createInterface({ input: response })) {
      const newest = /"newest":(\d+)/.exec(line)?.[1]
      if (newest !== undefined) seen.push(Number(newest))
      if (newest === '100') break
    }
    response.destroy()
    expect(seen).toEqual([2, 100])
  })

  it('end when the server stops', async () => {
    const reading = readEvents(9, () => {})
    await fake.watched()
    await server.stop()
    expect((await reading).map(event => event.type)).toEqual(['status'])
  })
})

describe('the socket', () => {
  it('is accessible only to its owner, and is deleted when the server stops', async () => {
    const path = server.path!
    expect(path).toBe(join(directory, 'control.sock'))
    expect((await stat(path)).mode & 0o777).toBe(0o600)
    await server.stop()
    await expect(stat(path)).rejects.toThrow('ENOENT')
  })

  it('is in another folder if the path of the data directory is too long, and can still be found', async () => {
    const deep = join(directory, 'a-long-name-'.repeat(9))
    await mkdir(deep)
    const far = serverIn(deep)
    await far.start()
    const access = await readControlApiAccess(deep)
    expect(access.socketPath).toBe(far.path)
    expect(access.socketPath).not.toContain(deep)
    expect((await requestJson(access, 'GET', '/v1/ticket')).status).toBe(200)
    await far.stop()
    await expect(stat(join(access.socketPath, '..'))).rejects.toThrow('ENOENT')
    expect(await findControlSocket(deep)).toBe(join(deep, 'control.sock'))
  })

  it('replaces a socket that a killed peer has left behind', async () => {
    const other = serverIn(directory)
    await other.start()
    expect((await send('GET', '/v1/ticket')).status).toBe(200)
    await other.stop()
  })

  it('causes the error SocketInUse if a folder exists at its path', async () => {
    const blocked = join(directory, 'blocked')
    await mkdir(join(blocked, 'control.sock', 'x'), { recursive: true })
    await writeFile(join(blocked, 'control.sock', 'file'), '')
    await expect(serverIn(blocked).start()).rejects.toMatchObject({ code: 'SocketInUse' })
  })
})

it('does not read the secret through a link, with which a command of root would send another file', async () => {
  const [other, path] = [join(directory, 'other'), join(directory, 'control.auth')]
  await writeFile(other, 'a passphrase that only root may read')
  await rm(path)
  await symlink(other, path)
  await expect(readControlApiAccess(directory)).rejects.toThrow('is a link')
})

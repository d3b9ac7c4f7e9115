import { expect, it } from 'vitest'
import type { ProcessSpec } from '../../src/supervisor/process-specs.js'
import { buildStackSpecs, unchangedService, withReadyCheck, type Service, type StackOptions } from './stacks.js'

const upgrade = 'withSnapshot'
const server = { container: { exposes: true } }
const port = { kind: 'http' } as const

function column(field: keyof ProcessSpec, services: Record<string, Service>, options?: StackOptions) {
  return Object.fromEntries(buildStackSpecs(services, options).map(each => [each.name, each[field]]))
}

it('starts internal servers first, then workers, then services with callers, and the main one last', () => {
  const services = { app: {}, admin: {}, worker: {}, db: server, cache: server, late: { after: ['db'] } }
  expect(column('yieldsTo', services, { endpoints: { port, admin: { ...port, process: 'admin' } } })).toEqual({
    app: ['admin', 'worker', 'db', 'cache'],
    admin: ['worker', 'db', 'cache'],
    worker: ['db', 'cache'],
    db: [],
    cache: [],
    late: []
  })
})

it('starts an unchanged service of an upgrade at once, and one that may open the ports of a shared network', () => {
  const services = { app: unchangedService, db: server, guest: { container: { networkOf: 'app' } } }
  expect(column('yieldsTo', services, { upgrade })).toEqual({ app: [], db: ['app', 'guest'], guest: [] })
})

it('guesses no order for a program without containers, and retries only for the declared dependencies', () => {
  const services = { app: {}, db: {}, worker: { after: ['db'] } }
  expect(column('yieldsTo', services, { isFolder: true })).toEqual({ app: [], db: [], worker: [] })
  expect(column('retriesFor', services, { isFolder: true })).toEqual({ app: [], db: [], worker: ['db'] })
})

it('retries a container for each service that does not depend on it, unless it runs once or may migrate (R25)', () => {
  const services = { app: { after: ['db'] }, db: unchangedService, job: { ...unchangedService, once: true as const } }
  expect(column('retriesFor', services)).toEqual({ app: ['db', 'job'], db: ['job'], job: [] })
  expect(column('retriesFor', services, { upgrade })).toEqual({ app: [], db: ['job'], job: [] })
})

it('gives a first start its period only in a container without a check that has changed, or depends on a change (R25)', () => {
  const services = {
    app: { ...unchangedService, after: ['code'], readyMs: 5000 },
    code: { once: true as const },
    db: withReadyCheck,
    cache: unchangedService,
    worker: { ready: 'port', previous: { isSame: false, listens: false } }
  }
  const none = { app: 0, code: 0, db: 0, cache: 0, worker: 0 }
  expect(column('firstStartMs', services, { upgrade })).toEqual({ ...none, app: 5000, worker: 60_000 })
  expect(column('firstStartMs', services)).toEqual(none)
  expect(column('firstStartMs', services, { upgrade, isFolder: true })).toEqual(none)
})

it('waits for a port if a service has listened before, or else if its image exposes one', () => {
  const [listened, silent] = [true, false].map(listens => ({ isSame: true, listens }))
  const services = {
    app: server,
    fresh: { ...server, ...withReadyCheck },
    known: { previous: listened, own: silent! },
    quiet: { ...server, own: silent! },
    job: withReadyCheck
  }
  const signs = { app: 'available', fresh: 'listening', known: 'listening', quiet: 'surviving' }
  expect(column('sign', services)).toEqual(signs)
  expect(column('sign', services, { isFolder: true })).toEqual({ known: 'listening' })
})

it('waits at most a minute for a port that only the image announces', () => {
  const slow = { ...server, readyMs: 600_000 }
  const services = { app: { ...slow, previous: { isSame: false, listens: true } }, fresh: slow, quick: { readyMs: 5 } }
  expect(column('listeningMs', services)).toEqual({ app: 600_000, fresh: 60_000, quick: 5 })
})

it('lets only a job, or a minor container without ports and restarts, finish', () => {
  const services = {
    app: {},
    job: { once: true as const },
    minor: {},
    always: { container: { restarts: true } },
    dns: {}
  }
  const endpoints = { dns: { kind: 'udp', process: 'dns' } } as const
  const expected = { app: false, job: true, minor: true, always: false, dns: false }
  expect(column('mayFinish', services, { endpoints })).toEqual(expected)
  expect(column('mayFinish', services, { endpoints, isFolder: true })).toEqual({ ...expected, minor: false })
})

it('holds callers only for a process with an endpoint that passes through the peer', () => {
  const endpoints = { port, sync: { kind: 'direct' }, dns: { kind: 'udp', process: 'dns' } } as const
  expect(column('isCalled', { app: {}, dns: {}, db: {} }, { endpoints })).toEqual({ app: true, dns: false, db: false })
})

it.for([
  ['is new', undefined, undefined, ['tls'], ['tls']],
  ['was open under the previous version', true, false, [], []],
  ['was closed under the previous version', false, undefined, ['tls'], []],
  ['has opened only under this version', false, true, ['tls'], ['tls']],
  ['was closed under this version', undefined, false, ['tls'], []]
] as const)(
  'knows how to wait for an optional port that %s',
  ([, before, now, optionalEndpoints, expectedEndpoints]) => {
    const seen = (tls?: boolean) => ({ isSame: true, listens: true, endpoints: tls === undefined ? tls : { tls } })
    const endpoints = { port, tls: { kind: 'tcp', optional: true } } as const
    const [app] = buildStackSpecs({ app: { previous: seen(before), own: seen(now) } }, { endpoints })
    expect(app).toMatchObject({ optionalEndpoints, expectedEndpoints })
  }
)

import { once } from 'node:events'
import { appendFileSync, chmodSync, globSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { connect as connectHttp2 } from 'node:http2'
import { connect } from 'node:net'
import { join } from 'node:path'
import type { LocalPeer } from '@instar/cli/testing'
import { expect, onTestFinished, test } from 'vitest'
import { phaseOf } from '../faults/recover.js'
import { reserveFreePort } from '../fixtures/free-port.js'
import { needs } from '../fixtures/needs.js'
import { startPostgresql } from '../fixtures/postgresql-server.js'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'
import {
  createPostCall,
  isRunning,
  keepCalling,
  openWebSocket,
  overlapServerSource,
  pollOptions,
  sendWebSocketMessage,
  untilReleaseExited
} from './overlap.js'
import { options, sh, startServingPeer, untilRunsVersion, writeShellImage } from './shell-image.js'

const timeout = 240_000
const onTrial = '--yes --stable 1h --no-wait'
const warnings = async (peer: LocalPeer) => (await peer.status()).warnings?.join() ?? ''

async function start(releases: Record<string, string>, ...words: string[]) {
  const folders = Object.entries({ one: '', ...releases }).map(([name, first]) => [
    `${name}/main.mjs`,
    overlapServerSource(name, first)
  ])
  const author = await AuthorWorkspace.with(Object.fromEntries(folders) as Record<string, string>)
  const [peer] = await author.start(`--program one --overlap -- {node} main.mjs`, 1, ...words)
  expect(await fetchJson(peer, '/')).toBe('one')
  return { author, peer }
}

test('a release that exits, is late or is halted while it starts costs no caller anything', { timeout }, async () => {
  const hang = 'await new Promise(() => setInterval(() => {}, 1000))'
  const releases = { exits: 'process.exit(1)', late: hang, stuck: hang }
  const { author, peer } = await start(releases, '--set', 'timing.upgradeAttemptsMax=1')
  const [run, socket] = [await fetchJson(peer, '/run'), await openWebSocket(peer)]
  const callers = keepCalling(createPostCall(peer))

  await author.succeed(`release exits ${onTrial}`)
  await peer.until('has given up', status => phaseOf(status, 2) === 'failed')
  await author.succeed(`release late ${onTrial} --start-timeout 5s`)
  await peer.until('has given up', status => phaseOf(status, 3) === 'failed')
  await author.succeed(`release stuck ${onTrial} --start-timeout 1h`)
  await expect.poll(() => isRunning(peer, 'stuck'), pollOptions).toBe(true)
  expect(await fetchJson(peer, '/')).toBe('one')
  expect((await peer.status()).versions.at(-1)?.progress).toEqual({ stage: 'starting' })
  await author.succeed('halt 4 --yes')
  await untilReleaseExited(peer, 'stuck')

  expect([await fetchJson(peer, '/run'), await sendWebSocketMessage(socket), await isRunning(peer, 'late')]).toEqual([
    run,
    'one',
    false
  ])
  expect(await callers.stop()).toEqual(['one'])
})

test('a crash of the old release is not blamed on the new one', { timeout }, async () => {
  const { author, peer } = await start({ two: '' })
  const [callers, socket] = [keepCalling(createPostCall(peer)), await openWebSocket(peer)]
  await author.succeed(`release two ${onTrial}`)
  await untilRunsVersion(peer, 2)
  const run = await fetchJson(peer, '/run')
  expect(await sendWebSocketMessage(socket)).toBe('one')
  socket.write('exit')
  await untilReleaseExited(peer, 'one')
  expect(await fetchJson(peer, '/run')).toBe(run)
  expect(await peer.status()).toMatchObject({ host: { restarts: 0 }, problems: [] })
  expect(await callers.stop()).toEqual(['one', 'two'])
})

test('the old release ends at the limit, although a WebSocket is open', { timeout }, async () => {
  const { author, peer } = await start({ two: '' }, '--set', 'timing.drainMs=100')
  const socket = (await openWebSocket(peer)).resume()
  await author.succeed(`release two ${quickReleaseOptions}`)
  await untilReleaseExited(peer, 'one')
  await expect.poll(() => socket.destroyed, pollOptions).toBe(true)
})

test('a killed peer leaves neither release behind, and a crashed new release restarts', { timeout }, async () => {
  const { author, peer } = await start({ two: '' })
  await openWebSocket(peer)
  await author.succeed(`release two ${onTrial}`)
  await untilRunsVersion(peer, 2)
  await fetchJson(peer, '/exit', 'x')
  await expect.poll(() => fetchJson(peer, '/'), pollOptions).toBe('two')

  await openWebSocket(peer)
  await peer.control.rollBack(2)
  await untilRunsVersion(peer, 1)
  const ports = Object.values(JSON.parse(readFileSync(join(peer.dataDirectory, 'ports.json'), 'utf8')) as object)
  const isOpen = (port: number) => fetch(`http://127.0.0.1:${port}`).then(Boolean, () => false)
  const open = () => Promise.all(ports.map(isOpen))
  expect(await open()).toEqual([true, true])
  await peer.kill()
  await peer.start()
  expect([await fetchJson(peer, '/'), await open()]).toEqual(['one', [true, false]])
})

test('a rollback stops the bad release first, if the good one cannot start beside it', { timeout }, async () => {
  const lock = "const net = await import('node:net'), lock = process.env.HOME + '/lock';"
  const { author, peer } = await start({
    one: `${lock} await new Promise(go => net.connect(lock, () => process.exit(1)).on('error', go))`,
    two: `${lock} net.createServer(each => each.on('error', () => {})).listen(lock)`
  })
  const callers = keepCalling(createPostCall(peer))
  await author.succeed(`release two ${onTrial}`)
  await untilRunsVersion(peer, 2)
  await peer.control.rollBack(2)
  await untilRunsVersion(peer, 1)
  expect(await warnings(peer)).toContain('version 1 could not start while version 2 was running')
  expect(await callers.stop()).toEqual(['one', 'two', 'one'])
})

test('an unsettled job outlasts the hand-over, and the next release waits for it', { timeout }, async () => {
  const names = ['one', 'two', 'three']
  const author = await AuthorWorkspace.with({
    ...Object.fromEntries(names.map(name => [`${name}/main.mjs`, overlapServerSource(name)])),
    ...Object.fromEntries(names.map(name => [`${name}/settled.sh`, `#!/bin/sh\ntest ! -e "$HOME/job-of-${name}"`]))
  })
  for (const name of names) chmodSync(author.path(`${name}/settled.sh`), 0o755)
  const [peer] = await author.start('--program one --overlap --settled ./settled.sh -- {node} main.mjs', 1)
  expect(await fetchJson(peer, '/')).toBe('one')
  const [socket, job] = [await openWebSocket(peer), join(peer.dataDirectory, 'home/job-of-one')]
  await author.succeed(`release two ${quickReleaseOptions}`)
  writeFileSync(job, '')
  socket.destroy()

  await author.succeed(`release three ${quickReleaseOptions} --no-wait`)
  await peer.until('waits for the job', ({ versions }) =>
    versions.some(each => each.reason?.includes('the previous release still runs'))
  )
  expect([await fetchJson(peer, '/'), await isRunning(peer, 'one')]).toEqual(['two', true])
  rmSync(job)
  await untilRunsVersion(peer, 3)
  expect([await fetchJson(peer, '/'), await isRunning(peer, 'one')]).toEqual(['three', false])
})

test('releases do not overlap while the data lacks a step', { timeout }, async () => {
  const author = await AuthorWorkspace.with({
    ...Object.fromEntries(['one', 'two', 'three'].map(name => [`${name}/main.mjs`, overlapServerSource(name)])),
    ...Object.fromEntries(['two', 'three'].map(name => [`${name}/steps/first`, '#!/bin/sh\nprintf once >> ~/ran']))
  })
  const [peer] = await author.start('--program one --overlap -- {node} main.mjs', 1)
  expect(await fetchJson(peer, '/')).toBe('one')
  await author.succeed(`release two --migrations steps ${quickReleaseOptions}`)
  expect(await warnings(peer)).toContain('did not overlap the releases, because the data lacks a step')

  const socket = await openWebSocket(peer)
  await author.succeed(`release three ${quickReleaseOptions}`)
  expect([await fetchJson(peer, '/'), await sendWebSocketMessage(socket)]).toEqual(['three', 'two'])
  expect(readFileSync(author.path('peer-1/home/ran'), 'utf8')).toBe('once')
})

test('the plan and the status say why releases do not overlap', { timeout }, async () => {
  const { author, peer } = await start({ two: '', three: '', four: '' })
  expect(await author.fail(2, 'release --overlap two')).toContain('before --overlap')
  await peer.control.changeConfig({ set: { 'port.port': String(await reserveFreePort()) } })
  await author.succeed(`release two ${quickReleaseOptions} --no-wait --schedule manual`)
  await peer.until('predicts its pause', ({ versions }) =>
    versions.some(each => each.reason?.includes('cannot overlap, because the operator has pinned the endpoint port'))
  )
  await peer.control.approve(2)
  await peer.until('has committed', ({ floor }) => floor === 2)
  expect(await warnings(peer)).toContain(
    'did not overlap the releases, because the operator has pinned the endpoint port'
  )

  const plan = await author.succeed(`release three ${quickReleaseOptions} -- {node} main.mjs {data}`)
  expect(plan.replace(/\s+/g, ' ')).toContain('do not overlap, because version 3 uses the data folder')
  await author.succeed(`release four --overlap none ${quickReleaseOptions}`)
  expect([await fetchJson(peer, '/'), await warnings(peer)]).toEqual(['four', expect.not.stringContaining('overlap')])
})

/** Answers each message of a call with a message that holds its release. */
const grpcServer = (release: string) => `
import { createServer } from 'node:http2'
process.title = 'is ${release}'
createServer().on('stream', stream => {
  stream.respond({ 'content-type': 'application/grpc' }, { waitForTrailers: true })
  stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '0' })).on('error', () => {})
  stream.on('data', () => stream.write('\\0\\0\\0\\0\\x03${release}')).on('end', () => stream.end())
}).listen(Number(process.env.PORT), '127.0.0.1')`

test('a gRPC stream ends at the old release, while its connection reaches the new one', { timeout }, async () => {
  const author = await AuthorWorkspace.with({ 'one/main.mjs': grpcServer('one'), 'two/main.mjs': grpcServer('two') })
  const [peer] = await author.start('--program one --overlap --endpoint port:grpc -- {node} main.mjs', 1)
  const session = connectHttp2(peer.httpUrl)
  onTestFinished(() => session.destroy())
  const open = () => session.request({ ':method': 'POST', ':path': '/a.B/C', 'content-type': 'application/grpc' })
  const send = async (stream: ReturnType<typeof open>): Promise<string> => {
    stream.write(Buffer.alloc(5))
    return String(await once(stream, 'data', { signal: AbortSignal.timeout(pollOptions.timeout) })).slice(5)
  }
  const old = open()
  expect(await send(old)).toBe('one')
  await author.succeed(`release two ${onTrial}`)
  await untilRunsVersion(peer, 2)
  expect([await send(open()), await send(old)]).toEqual(['two', 'one'])
  expect(await once(old.end().resume(), 'trailers')).toMatchObject({ 0: { 'grpc-status': '0' } })
  await untilReleaseExited(peer, 'one')
})

const moduleOf = (release: string, body: string) => `
import { defineContract, defineProgram, defineUpgrade, get, json, translate } from '@instar/simulator-runtime'
const v1 = defineContract('Site', { name: get('/', json()) })
const v2 = defineContract('Site', { title: get('/title', json()) })
const options = {
  files: '${release}', run: ['{node}', 'main.mjs'], overlap: true,
  endpoints: { port: { kind: 'http' }, mail: { kind: 'tcp', process: 'mail' } },
  processes: { mail: { run: ['{node}', '-e', "require('net').createServer(s => s.on('error', () => {}).on('data', () => s.write('${release}'))).listen({mail}, '127.0.0.1')"] } }
}
export default ${body}`

test('releases with two processes, a TCP endpoint and translators overlap', { timeout }, async () => {
  const author = await AuthorWorkspace.with({
    'one/main.mjs': overlapServerSource('one'),
    'two/main.mjs': overlapServerSource('two'),
    'one.ts': moduleOf('one', 'defineProgram(v1, options)'),
    'two.ts': moduleOf(
      'two',
      `defineUpgrade({ from: v1, to: defineProgram(v2, options),
        future: translate(v2, v1, { title: (_, old) => old.name({}) }), past: translate(v1, v2, { name: (_, next) => next.title({}) }) })`
    )
  })
  const [peer] = await author.start('--class one.ts', 1, '--allow-programs')
  const port = await reserveFreePort()
  await peer.control.changeConfig({ set: { 'endpoint.mail': String(port) } })
  await peer.until('listens', ({ endpoints }) => endpoints?.[1]?.listeners.length === 1)
  const open = () => {
    const socket = connect(port, '127.0.0.1').on('error', () => undefined)
    onTestFinished(() => void socket.destroy())
    return socket
  }
  const old = open()
  expect(await sendWebSocketMessage(old)).toBe('one')
  const callers = keepCalling(() => fetchJson(peer, '/', undefined, 1))

  await author.succeed(`release two.ts ${onTrial} --probation 0s`)
  await untilRunsVersion(peer, 2)
  expect([
    await sendWebSocketMessage(open()),
    await sendWebSocketMessage(old),
    await fetchJson(peer, '/title', undefined, 2)
  ]).toEqual(['two', 'one', 'two'])
  await peer.control.rollBack(2)
  await untilRunsVersion(peer, 1)
  expect(await callers.stop()).toEqual(['one', 'two', 'one'])
})

test(
  'an image with a shared PostgreSQL overlaps, and each release keeps the writes to its own root',
  { ...options, ...needs('bubblewrap', 'busybox', 'crun', 'pasta', 'PostgreSQL') },
  async () => {
    const [author, postgresql] = [await AuthorWorkspace.with({}), await startPostgresql()]
    const config = { Volumes: {} }
    for (const name of ['one', 'two']) await writeShellImage(author, name, {}, config)
    await writeShellImage(author, 'bad', {}, { ...config, Cmd: ['false'] })
    await author.succeed('network create --no-passphrase --program one.tar --overlap --volume db:postgresql')
    const url = postgresql.create('app')
    writeFileSync(author.path('url'), `shared:${url}`)
    await author.succeed('service config --set database.db --file url')
    const peer = author.network.addPeer('first')
    await startServingPeer(peer, '--set', 'timing.upgradeAttemptsMax=1')
    // PostgreSQL answers this request for TLS with one letter.
    const query = String.raw`printf '\0\0\0\10\4\322\26\57' | nc -w 1 127.0.0.1 ${new URL(url).port} | head -c 1`
    await sh(peer, 'echo -n first > /srv/note')
    const callers = keepCalling(() => sh(peer, 'cat /name'))
    const hold = () => sh(peer, 'until grep -q go /srv/note; do sleep 0.1; done; echo -n late >> /srv/note; cat /name')
    const rootOf = (note: string) =>
      globSync(join(peer.dataDirectory, 'volumes/*/{data,*/*}/srv/note')).find(
        path => readFileSync(path, 'utf8') === note
      )
    const release = (note: string) => appendFileSync(rootOf(note)!, ' go ')

    const atOne = hold()
    await author.succeed(`release bad.tar ${onTrial}`)
    await peer.until('has given up', status => phaseOf(status, 2) === 'failed')
    await author.succeed(`release two.tar ${onTrial}`)
    await untilRunsVersion(peer, 3)
    expect(await sh(peer, `echo -n trial > /srv/note; ${query}`)).toBe('N')
    release('first')
    expect(await atOne).toBe('one')

    const atTwo = hold()
    await peer.control.rollBack(3)
    await untilRunsVersion(peer, 1)
    release('trial')
    expect([await atTwo, await sh(peer, 'cat /srv/note')]).toEqual(['two', 'first go late'])
    await expect.poll(() => rootOf('trial go late'), pollOptions).toContain('/aside/')
    await peer.control.resume(3)
    await untilRunsVersion(peer, 3)
    expect(await sh(peer, 'ls /srv')).toBe('sample')
    expect(await callers.stop()).toEqual(['one', 'two', 'one', 'two'])
    expect(await warnings(peer)).not.toContain('did not overlap')
  }
)

test('an open page keeps only the old server, and the status says so', async () => {
  const filesOf = (name: string) => ({
    [`${name}/main.mjs`]: overlapServerSource(name),
    [`${name}/worker.mjs`]: `process.title = 'is worker-${name}'; setInterval(Date, 1e6)`
  })
  const module = `import { defineContract, defineProgram } from '@instar/simulator-runtime'
    export default defineProgram(defineContract('Site', {}), { files: 'one', run: ['{node}', 'main.mjs'], processes: { worker: { run: ['{node}', 'worker.mjs'] } } })`
  const author = await AuthorWorkspace.with({ ...filesOf('one'), ...filesOf('two'), 'site.ts': module })
  const [peer] = await author.start('--class site.ts', 1, '--allow-programs')
  await expect.poll(() => isRunning(peer, 'worker-one'), pollOptions).toBe(true)
  const socket = await openWebSocket(peer)
  await author.succeed('release two --overlap --yes --stable 1h --no-wait')
  await untilRunsVersion(peer, 2)
  await untilReleaseExited(peer, 'worker-one')
  expect(await sendWebSocketMessage(socket)).toBe('one')
  expect((await peer.status()).warnings?.join()).toMatch(/Version 1 still finishes.*processes: main\./)
})

// One `instar dev` runs through the tests of each group, in their order.

import { once } from 'node:events'
import { cp, mkdir, mkdtemp, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { runCliCaptured } from '@instar/cli'
import { DevProcess } from '@instar/cli/testing'
import { afterAll, describe, expect, test } from 'vitest'

const folder = await mkdtemp(join(tmpdir(), 'instar-'))
const temporary = join(folder, 'tmp')
await mkdir(temporary)
await cp(join(import.meta.dirname, '../../packages/examples/src/chat/service'), folder, { recursive: true })
let dev: DevProcess
let ready: DevProcess['reports'][number]
afterAll(() => rm(folder, { recursive: true, force: true }))

async function start(words: string): Promise<void> {
  dev = new DevProcess([...words.split(' '), '--port', '18000'], folder, { TMPDIR: temporary })
  ready = await dev.next('ready')
}

/** Replaces a file in one step, as many editors do. */
async function save(name: string, text: string): Promise<void> {
  await writeFile(join(folder, 'saving'), text)
  await rename(join(folder, 'saving'), join(folder, name))
}

async function edit(name: string, old: string, text: string): Promise<void> {
  const before = await readFile(join(folder, name), 'utf8')
  expect(before).toContain(old)
  await save(name, before.replace(old, text))
}

async function call(peer: number, method: string, ...args: unknown[]): Promise<string> {
  const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(args) }
  return (await fetch(`${ready.peers[peer]!.http}/${method}`, request)).text()
}

/** Asks the peers themselves which versions they run. */
function versions(): Promise<unknown[]> {
  return Promise.all(
    ready.peers.map(async ({ data }) => {
      const { out } = await runCliCaptured(['status', '--json', '--data', data])
      return (JSON.parse(out) as { running?: { version: number } }).running?.version
    })
  )
}

const expectOutput = (fields: object) =>
  expect.poll(() => dev.reports, { timeout: 30_000 }).toContainEqual(expect.objectContaining(fields))

/** Returns the parent of each living process. */
async function parents(): Promise<Map<number, number>> {
  const found = new Map<number, number>()
  for (const pid of (await readdir('/proc')).map(Number).filter(Boolean)) {
    const [, parent] = /\) [^Z] (\d+)/.exec(await readFile(`/proc/${pid}/stat`, 'utf8').catch(() => '')) ?? []
    if (parent !== undefined) found.set(pid, Number(parent))
  }
  return found
}

async function expectCleanEnd(signal: NodeJS.Signals, code: number): Promise<void> {
  const all = await parents()
  const tree = [dev.pid]
  for (const each of tree) for (const [pid, parent] of all) if (parent === each) tree.push(pid)
  expect(tree.length).toBeGreaterThan(2 * ready.peers.length)
  expect(await readdir(temporary)).not.toEqual([])
  expect(await dev.stop(signal)).toBe(code)
  const left = async () => [...(await parents()).keys()].filter(pid => tree.includes(pid))
  await expect.poll(left, { timeout: 30_000 }).toEqual([])
  expect(await readdir(temporary)).toEqual([])
}

const tally = `import { command, defineClass, defineContract } from '@instar/simulator-runtime'
import * as z from 'zod'
import { step } from './step.ts'
class Tally {
  constructor(ctx) { this.ctx = ctx }
  async add(note) {
    if (note === 'bad') throw new TypeError('boom')
    console.log('adding', note)
    const total = ((await this.ctx.state.get('total')) ?? this.ctx.config.START.length) + step
    debugger
    await this.ctx.state.put('total', total)
    return total
  }
}
const contract = defineContract('Tally', { add: command(z.tuple([z.string()]), z.int()) })
export default defineClass(contract, Tally, { config: z.object({ START: z.string() }) })`

describe('instar dev with a class', () => {
  afterAll(() => dev.stop())

  test('prints the addresses of a configured peer and of the dashboard', async () => {
    await save('tally.ts', tally)
    await save('step.ts', 'export const step = 1')
    await save('.env', 'START=xxxx')
    await start('tally.ts --config .env --inspect 18500')
    expect(await call(0, 'add', 'one')).toBe('5')
    expect(await (await fetch(ready.dashboard)).text()).toContain('<html')
  })

  test('releases a saved import, and keeps the state', async () => {
    await edit('step.ts', '1', '10')
    await dev.next('released')
    expect(await call(0, 'add', 'two')).toBe('15')
  })

  test("shows output and errors with the peer's name", async () => {
    await call(0, 'add', 'bad')
    await expectOutput({ peer: 'tally-1', text: 'adding two' })
    await expectOutput({ peer: 'tally-1', text: 'Tally version 2 threw TypeError: boom' })
    expect(JSON.stringify(dev.reports)).toContain('(tally.ts:7:')
  })

  test.for([
    ['a syntax error', 'export const step = = 2', 'step.ts:1:', '25'],
    [
      'an error at a peer',
      "export const step = 2; if (import.meta.url.includes('/files/')) throw new Error('here')",
      'here',
      '35'
    ],
    ['a missing import', "export { step } from './later.ts'", 'later.ts', '45']
  ] as const)('shows %s, and the old code goes on', async ([, source, words, answer]) => {
    await save('step.ts', source)
    expect((await dev.next('failed')).message).toContain(words)
    expect(await call(0, 'add', '')).toBe(answer)
  })

  test('releases the correction', async () => {
    await save('later.ts', 'export const step = 100')
    await dev.next('released')
    expect(await call(0, 'add', '')).toBe('145')
  })

  test('lets a breakpoint rest for longer than the watchdog allows, and shows variables by their names', async () => {
    const targets = await fetch(`http://${ready.peers[0]!.inspect}/json`)
    const [{ webSocketDebuggerUrl }] = (await targets.json()) as [{ webSocketDebuggerUrl: string }]
    const socket = new WebSocket(webSocketDebuggerUrl)
    const send = (id: number, method: string, params = {}) => socket.send(JSON.stringify({ id, method, params }))
    const hear = (start: string) =>
      new Promise<string>(resolve => {
        socket.addEventListener('message', ({ data }) => {
          if (String(data).startsWith(start)) resolve(String(data))
        })
      })
    await once(socket, 'open')
    send(1, 'Debugger.enable')
    await hear('{"id":1')
    const answer = call(0, 'add', '')
    const [, callFrameId] = /"callFrameId":"(.+?)"/.exec(await hear('{"method":"Debugger.paused"'))!
    const impatient = await runCliCaptured(['call', 'add', 'bad', '--timeout', '13s', '--data', ready.peers[0]!.data])
    expect(impatient.err).toMatch(/DeadlineExceeded|Timeout/)
    send(2, 'Debugger.evaluateOnCallFrame', { callFrameId, expression: 'total' })
    expect(await hear('{"id":2')).toContain('"value":245')
    send(3, 'Debugger.resume')
    expect(await answer).toBe('245')

    // The attached debugger must not keep the port from the next host.
    await edit('later.ts', '100', '1000')
    await Promise.all([dev.next('released'), once(socket, 'close')])
    expect((await fetch(targets.url)).ok).toBe(true)
  })

  test('releases an added argument as an extension, and keeps the state', async () => {
    await edit('tally.ts', '[z.string()]', '[z.string(), z.string().optional()]')
    await dev.next('released')
    const [, version = ''] = /calls to version (\d+)/.exec((await dev.next('notice')).message) ?? []
    const headers = { 'content-type': 'application/json', 'instar-version': version }
    const response = await fetch(`${ready.peers[0]!.http}/add`, { method: 'POST', headers, body: '["", "more"]' })
    expect(await response.text()).toBe('1245')
  })

  test('offers to start afresh after a change of the contract', async () => {
    await edit('tally.ts', '[z.string(), z.string().optional()]', '[]')
    expect((await dev.next('notice')).message).toContain('The contract of Tally has changed')
    expect(await call(0, 'add', '')).toBe('2245')
    await dev.next('ready', 'f')
    expect(await call(0, 'add')).toBe('1004')
  })

  test('serves a page whose folder appears later, and releases the edits of its files', async () => {
    const read = async (path: string) => (await fetch(ready.peers[0]!.http + path)).text()
    await edit('tally.ts', '{ config:', "{ assets: './public', config:")
    expect((await dev.next('failed')).message).toContain('there is no such folder')
    await mkdir(join(folder, 'built'))
    await save('built/index.html', '<script type="module" src="app.ts"></script>')
    await save('built/app.ts', "import '../view.ts'")
    await save('view.ts', "document.title = 'first'")
    await rename(join(folder, 'built'), join(folder, 'public'))
    await expect.poll(() => read('/app.ts.js'), { timeout: 30_000 }).toContain('"first"')
    await expectOutput({ type: 'released', pages: [{ version: 2, url: `${ready.peers[0]!.http}/` }] })
    await edit('view.ts', 'first', 'second')
    await expect.poll(() => read('/app.ts.js'), { timeout: 30_000 }).toContain('"second"')
    await save('public/new.txt', 'added')
    await expect.poll(() => read('/new.txt'), { timeout: 30_000 }).toBe('added')
  })

  test('drops the page only if the class turns it off', async () => {
    await edit('tally.ts', "assets: './public', ", '')
    await expectOutput({ type: 'failed', message: expect.stringContaining('add assets: false') as string })
    await edit('tally.ts', '{ config:', '{ assets: false, config:')
    const status = async () => (await fetch(ready.peers[0]!.http, { headers: { accept: 'text/html' } })).status
    await expect.poll(status, { timeout: 30_000 }).toBe(404)
  })

  test('leaves no process and no file when its terminal closes', () => expectCleanEnd('SIGHUP', 130))
})

describe('instar dev with an upgrade', () => {
  afterAll(() => dev.stop())

  test('serves both versions, and upgrades one peer for each key', async () => {
    await start('rooms.ts threads.ts --peers 2')
    for (const peer of [0, 1]) await call(peer, 'postToThread', 'lobby', 'general', 'Hi')
    expect(await versions()).toEqual([1, 1])
    await dev.next('upgraded', 'u')
    expect(await versions()).toEqual([2, 1])
    expect(await call(0, 'read', 'lobby')).toBe('["Hi"]')
  })

  test('rolls a chosen peer back, which still serves the new version', async () => {
    await dev.next('upgraded', 'u')
    await dev.next('rolledBack', '1r')
    expect(await versions()).toEqual([1, 2])
    expect(await call(0, 'readThread', 'lobby', 'general')).toBe('["Hi"]')
  })

  test('kills a peer, and starts it again at the same address', async () => {
    await dev.next('killed', 'k')
    expect(await versions()).toEqual([1, undefined])
    await dev.next('started', 's')
    expect(await call(1, 'read', 'lobby')).toBe('["Hi"]')
  })

  test('replaces a saved upgrade, and keeps the mixture and the state', async () => {
    await edit('threads.ts', '`${room}/general`, messages', '`${room}/converted`, messages')
    await dev.next('released')
    expect(await versions()).toEqual([3, 4])
    for (const peer of [0, 1]) expect(await call(peer, 'readThread', 'lobby', 'converted')).toBe('["Hi"]')
  })

  test('leaves no process and no file after Ctrl-C', () => expectCleanEnd('SIGINT', 0))
})

import { once } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { beforeEach, describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { change, defineContract, defineProgram, defineUpgrade, get, json, post, translate } from '../../src/index.js'
import { createTestObject, type TestObjectInit } from '../../src/testing/index.js'

let directory: string
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-programs-'))
  return () => rm(directory, { recursive: true, force: true })
})

const options = { files: 'dist', run: ['./serve'], ready: '/' }
const v1 = defineContract('Echo', {
  name: get('/names/{id}', json<string>()),
  add: post('/names', json<string>(), json<undefined>())
})
const v2 = defineContract('Echo', {
  ...v1.methods,
  name: get('/names/{id}', json<string[]>()),
  count: get('/count', json<number>())
})
const first = defineProgram(v1, { ...options, config: ['SMTP_URL'] })
const to = defineProgram(v2, options)
const implementation = translate(v2, v1, { name: async (request, old) => [await old.name(request)] })
const second = defineUpgrade({ from: v1, to, future: { implementation, disallow: { count: 'it is new' } } })

async function open(init: Omit<TestObjectInit, 'directory'>) {
  const object = await createTestObject({ ...init, directory })
  onTestFinished(() => object.close())
  return object
}

async function serving(listener: RequestListener, versions: TestObjectInit['versions'] = [first, second]) {
  const server = createServer(listener).listen(0, '127.0.0.1')
  await once(server, 'listening')
  onTestFinished(() => void server.close())
  const object = await open({ versions, programPort: (server.address() as AddressInfo).port })
  await object.introduce(2)
  return object
}

describe('a program', () => {
  it('gets derived translators for the bodies and queries of its routes', async () => {
    const [Old, New] = [z.object({ text: z.string() }), z.object({ content: z.string() })]
    const query = z.object({ page: z.coerce.number().optional() })
    const old = defineContract('Notes', { add: post('/notes/{id}', Old, z.array(Old), { query }) })
    const next = defineContract('Notes', {
      add: post('/v2/notes/{id}', New, z.array(New), { query: query.extend({ draft: z.string().optional() }) })
    })
    const changes = [change(Old, New, { renamed: { text: 'content' } })]
    const object = await serving(
      (request, response) => void text(request).then(body => response.end(`[${body},{"text":"${request.url}"}]`)),
      [defineProgram(old, options), defineUpgrade({ from: old, to: defineProgram(next, options), changes })]
    )
    const add = (given: object) => object.at(2, next).add({ id: 7, query: given, body: { content: 'a' } })
    expect(await add({ page: '2' })).toEqual([{ content: 'a' }, { content: '/notes/7?page=2' }])
    await expect(add({ draft: 'yes' })).rejects.toThrow('cannot keep the value of arguments[0].query.draft')
  })

  it('answers translated and shared routes, and refuses disallowed ones', async () => {
    const object = await serving(({ method, url }, response) =>
      response.end(method === 'GET' ? JSON.stringify(url) : '')
    )
    expect(await object.at(2, v2).name({ id: 'a b', query: { x: '1' } })).toEqual(['/names/a%20b?x=1'])
    await expect(object.at(2, v2).add({ body: 'ada' })).resolves.toBeUndefined()
    await expect(object.at(2, v2).count({})).rejects.toMatchObject({ code: 'Disallowed' })
  })

  it.each([
    [409, '{}', 'HTTP status 409'],
    [200, 'plain text', 'is not JSON'],
    [200, ' '.repeat(5 * 2 ** 20), 'more than 4 MiB']
  ])('fails a call whose answer is an error, not JSON or too large (%#)', async (status, body, words) => {
    const object = await serving((_, response) => response.writeHead(status).end(body))
    await expect(object.at(2, v2).name({ id: 1 })).rejects.toThrow(words)
  })

  it('does not get a POST a second time after its connection broke', async () => {
    let requests = 0
    const object = await serving(request => {
      requests++
      request.socket.destroy()
    })
    const call = { session: await object.openSession(), seq: 1 }
    for (const isRepeat of [false, true])
      await expect(object.call(2, 'add', [{ body: 'ada' }], { ...call, isRepeat })).rejects.toMatchObject({
        detail: { executed: 'unknown' }
      })
    expect(requests).toBe(1)
  })

  it('needs a translator for each route that has changed', async () => {
    // @ts-expect-error -- the route `count` is missing
    const incomplete = defineUpgrade({ from: v1, to, future: implementation })
    const object = await open({ versions: [first, incomplete], programPort: 1 })
    await expect(object.introduce(2)).rejects.toThrow('lacks the method count')
  })

  it('is refused with advice if its options contradict each other, or if a tool cannot run it', async () => {
    expect(() => defineProgram(v1, { ...options, run: ['./serve', '{KEY}'] })).toThrow("add 'KEY' to its `config`")
    expect(() => defineProgram(v1, { ...options, replicated: true, rehearse: true })).toThrow('join the real cluster')
    await expect(open({ versions: [first] })).rejects.toThrow('pass `programPort`')
  })
})

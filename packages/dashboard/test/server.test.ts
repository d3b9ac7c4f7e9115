import { mkdtemp, rm } from 'node:fs/promises'
import { request } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { serveDashboard, type Dashboard } from '../src/server.js'

let dataDirectory: string
let dashboard: Dashboard
beforeAll(async () => {
  dataDirectory = await mkdtemp(join(tmpdir(), 'instar-dashboard-'))
  dashboard = await serveDashboard({ dataDirectory })
})
afterAll(async () => {
  await dashboard.close()
  await rm(dataDirectory, { recursive: true })
})

// No peer runs here, so a request that passes all checks gets status 503.
test.each([
  ['GET /v1/status', {}, 503],
  ['POST /v1/hold', { host: 'localhost:7070', origin: 'http://localhost:7070' }, 503],
  ['GET /v1/status', { authorization: '' }, 401],
  ['POST /v1/hold', { authorization: 'Bearer guessed' }, 401],
  ['GET /', { host: 'localhost.evil.example' }, 403],
  ['GET /v1/status', { host: 'evil.example', origin: 'http://evil.example' }, 403],
  ['POST /v1/hold', { origin: 'http://127.0.0.1:1' }, 403],
  ['POST /v1/hold', { origin: 'null' }, 403],
  ['POST /v1/stop', {}, 404],
  ['POST /v1/exec', {}, 404],
  ['POST /v1/hold/../calls', {}, 404],
  ['GET /../server.js', {}, 404]
])('%s with the headers %j gets status %i', async (line, changed, expected) => {
  const [method, path] = line.split(' ')
  const headers = { authorization: `Bearer ${dashboard.url.split('=')[1]}`, ...changed }
  const status = await new Promise((resolve, fail) =>
    request(dashboard.url, { method, path, headers }, answer => resolve(answer.resume().statusCode))
      .on('error', fail)
      .end()
  )
  expect(status).toBe(expected)
})

test('the page has at most 200 kB compressed, and may load nothing from elsewhere', async () => {
  let bytes = 0
  for (const path of ['/', '/main.js', '/style.css', '/icon.svg']) {
    const answer = await fetch(new URL(path, dashboard.url))
    expect(answer.status).toBe(200)
    expect(answer.headers.get('content-security-policy')).toMatch(
      /^default-src 'none'(; [\w-]+ '(self|none|script)')+$/
    )
    bytes += gzipSync(await answer.bytes()).length
  }
  expect(bytes).toBeLessThan(200_000)
})

test('a port that is in use or impossible is reported with the way out', async () => {
  for (const port of [Number(new URL(dashboard.url).port), 70_000])
    await expect(serveDashboard({ dataDirectory, port })).rejects.toThrow('choose another one with --port')
})

import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { expect, it, onTestFinished } from 'vitest'
import { checkReady, type ReadyCheck } from '../src/readiness.js'

it('names the setting that raises the time limit of a check, and obeys it', async () => {
  const server = createServer((_, response) => setTimeout(() => response.end(), 200)).listen(0, '127.0.0.1')
  onTestFinished(() => server.close().closeAllConnections())
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const check: ReadyCheck = {
    ready: '/',
    endpoints: [{ name: 'port', kind: 'http', host: '127.0.0.1', port }],
    launch: () => Promise.reject(new Error('this check has no command'))
  }
  const { signal } = new AbortController()
  expect((await checkReady(check, 1, signal))?.words).toMatch(/no answer within 1 ms .*timing\.limitFactor/)
  expect(await checkReady({ ...check, checkMs: 60_000 }, 1, signal)).toBeUndefined()
})

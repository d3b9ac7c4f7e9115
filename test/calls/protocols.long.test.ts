// The same calls over every protocol.

import { createClient } from '@instar/client/fetch'
import { CallError } from '@instar/formats'
import { runInstar } from '@instar/cli/testing'
import { expect, test } from 'vitest'
import { network } from '../fixtures/network.js'
import { outcomes, type Ending } from '../fixtures/outcomes.js'
import { peer, startHttpPeer } from './http.js'

const table: ReadonlyArray<readonly [ending: Ending, outcome: string, written: string]> = [
  ['result', 'secret', 'a'],
  ['failed', 'Failed', ''],
  ['exception', 'OutOfContract', ''],
  ['invalid', 'InvalidInput', ''],
  ['guard', 'redirect /login', ''],
  ['login', 'redirect /me', 'a'],
  ['caught', 'redirect /me', 'a']
]

type Method = ((...args: string[]) => Promise<string>) & { watch(args: string[]): AsyncIterator<{ value: string }> }
type Stub = Record<string, Method>
type Protocol = (method: string, key: string) => Promise<string>

function describeProblem(method: string, { code, location, executed }: Record<string, unknown>): string {
  if (typeof location !== 'string') return String(code)
  expect(executed).toBe(method.endsWith('query') ? 'no' : 'yes')
  return `redirect ${location}`
}

const overClient =
  (stub: Stub, send: (method: Method, key: string) => Promise<string>): Protocol =>
  (method, key) =>
    send(stub[method] as Method, key).catch((error: unknown) => {
      if (!(error instanceof CallError)) throw error
      return describeProblem(method, { code: error.code, ...error.detail })
    })

const call = (method: Method, key: string) => method(key)

async function watch(method: Method, key: string): Promise<string> {
  const events = method.watch([key])
  const first = await events.next()
  await events.return?.()
  return (first.value as { value: string }).value
}

const overHttp =
  (headers: (key: string) => Record<string, string>): Protocol =>
  async (method, key) => {
    const init = { method: 'POST', body: JSON.stringify([key]), headers: headers(key), redirect: 'manual' } as const
    const response = await fetch(`${peer.httpUrl}/${method}`, init)
    if (response.status === 303) return `redirect ${response.headers.get('location')}${await response.text()}`
    if (!response.ok) return describeProblem(method, (await response.json()) as Record<string, unknown>)
    let text = ''
    for await (const chunk of response.body?.pipeThrough(new TextDecoderStream()) ?? [])
      if (/^(data: )?"/m.test((text += chunk))) break
    return /"(.*)"/.exec(text)?.[1] ?? text
  }

test('a call has the same outcome and the same effect on every protocol', async () => {
  await startHttpPeer('outcomes')
  const sender = network.addPeer('sender')
  await sender.start()
  await sender.until('serves', ({ served }) => served?.[1] === 1)
  const client = await network.client()
  const at = (id: string) => client.object(outcomes, id, { version: 1, deadlineMs: 60_000 }) as unknown as Stub
  const cookies: string[] = []
  const page = createClient(outcomes, {
    url: peer.httpUrl,
    version: 1,
    async fetch(url, init) {
      const response = await fetch(url, init)
      cookies.push(...response.headers.getSetCookie())
      return response
    }
  }) as unknown as Stub

  const calls: Record<string, Protocol> = {
    libp2p: overClient(at(peer.id), call),
    'fetch client': overClient(page, call),
    HTTP: overHttp(() => ({})),
    'HTTP with a key': overHttp(key => ({ 'idempotency-key': key }))
  }
  const watches: Record<string, Protocol> = {
    'libp2p watch': overClient(at(peer.id), watch),
    'fetch watch': overClient(page, watch),
    'event stream': overHttp(() => ({ accept: 'text/event-stream' }))
  }
  for (const kind of ['query', 'command', 'flow'])
    for (const [protocol, send] of Object.entries(kind === 'query' ? { ...calls, ...watches } : calls)) {
      const seen = []
      for (const [ending] of table) {
        const [method, key] = [`${ending}_${kind}`, `${protocol} ${ending}_${kind}`]
        seen.push([ending, await send(method, key), await page['written']?.(key)])
      }
      const expected = table.map(([ending, outcome, written]) => [ending, outcome, kind === 'query' ? '' : written])
      expect.soft(seen, `${kind} over ${protocol}`).toEqual(expected)
    }
  expect(cookies).toEqual(['user=ada', 'user=ada', 'user=ada'])

  // A sender learns no result. It keeps each call that has failed as a dead letter.
  for (const [ending] of table) await at(sender.id)['queue']?.(peer.id, `${ending}_command`)
  await sender.until('has sent all calls', ({ host }) => host.outbox?.waiting === 0 && host.outbox.delivered === 4)
  const { out } = await runInstar(['service', 'dead-letters', '--data', sender.dataDirectory])
  for (const [ending, outcome, written] of table) {
    const code = new RegExp(`${ending}_command .*? (\\w+): `).exec(out)?.[1]
    const expected = /^(secret|redirect)/.test(outcome) ? undefined : outcome
    expect
      .soft([ending, code, await page['written']?.(`outbox ${ending}_command`)])
      .toEqual([ending, expected, written])
  }
})

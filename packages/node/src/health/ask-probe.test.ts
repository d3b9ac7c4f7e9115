import { CallError, type Effect } from '@instar/core'
import { contractMethod } from '@instar/simulator-runtime/codec'
import { expect, it } from 'vitest'
import type { HostPort } from '../host/host-port.js'
import { askProbe } from './ask-probe.js'

const probe: Extract<Effect, { effect: 'probe' }> = {
  ...{ effect: 'probe', id: 1, version: 2, className: 'Counter', revision: 2, method: 'get', args: '[]' },
  timeoutMs: 200
}

/** Creates a fake host that answers immediately if `answers` returns true for the method, and hangs otherwise. */
function hostThat(answers: (method: string) => boolean): Pick<HostPort, 'call' | 'serving'> {
  return {
    serving: true,
    call: ({ method }) => (answers(method) ? Promise.resolve(new Uint8Array()) : new Promise(() => undefined))
  }
}

const ask = (host: Pick<HostPort, 'call' | 'serving'>) => askProbe(host, 'me', probe, new AbortController().signal)

it('reports a timeout if the object does not answer, but its host does', async () => {
  expect(await ask(hostThat(() => true))).toMatchObject({ ok: true })
  expect(await ask(hostThat(method => method === contractMethod))).toMatchObject({ code: 'DeadlineExceeded' })
})

it('reports `Busy` if the host does not answer either', async () => {
  expect(await ask(hostThat(() => false))).toMatchObject({ ok: false, code: 'Busy' })
})

it('reports `Busy` if another call blocks the host after the probe has begun', async () => {
  let calls = 0
  expect(await ask(hostThat(() => ++calls === 1))).toMatchObject({ ok: false, code: 'Busy' })
})

it('marks a miss as uncertain if other callers may have kept the service busy', async () => {
  const answering = (status: number) => ({
    serving: true,
    call: () => Promise.reject(new CallError('Failed', { message: '', http: { status, headers: [] } }))
  })
  expect(await ask(hostThat(method => method === contractMethod))).toHaveProperty('isUncertain', true)
  for (const status of [502, 503]) expect(await ask(answering(status))).toHaveProperty('isUncertain', true)
  expect(await ask(answering(500))).not.toHaveProperty('isUncertain')
})

it('reports a failed probe even if the host is busy', async () => {
  const failing = {
    ...hostThat(() => false),
    call: () => Promise.reject(new CallError('OutOfContract', { message: '' }))
  }
  expect(await ask(failing)).toMatchObject({ code: 'OutOfContract' })
})

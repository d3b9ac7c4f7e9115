import type { Effect } from '@instar/core'
import { CallError } from '@instar/formats'
import { expect, it } from 'vitest'
import type { ServiceCallTarget } from '../src/driver.js'
import { callProbeMethod } from '../src/probe.js'

const probe: Extract<Effect, { effect: 'probe' }> = {
  effect: 'probe',
  id: 1,
  version: 2,
  className: 'Counter',
  revision: 2,
  method: 'get',
  args: '[]',
  timeoutMs: 200
}

/** Creates a fake host that answers immediately if `answers` returns true for the method, and hangs otherwise. */
function hostThat(answers: (method: string) => boolean): Pick<ServiceCallTarget, 'call' | 'serving'> {
  return {
    serving: true,
    call: ({ method }) => (answers(method) ? Promise.resolve(new Uint8Array()) : new Promise(() => undefined))
  }
}

const ask = (host: Pick<ServiceCallTarget, 'call' | 'serving'>) =>
  callProbeMethod(host, 'me', probe, new AbortController().signal)

it('reports a timeout if the object does not answer', async () => {
  expect(await ask(hostThat(() => true))).toMatchObject({ ok: true })
  expect(await ask(hostThat(() => false))).toMatchObject({ code: 'DeadlineExceeded' })
})

it('reports a failed probe', async () => {
  const failing = {
    ...hostThat(() => false),
    call: () => Promise.reject(new CallError('OutOfContract', { message: '' }))
  }
  expect(await ask(failing)).toMatchObject({ code: 'OutOfContract' })
})

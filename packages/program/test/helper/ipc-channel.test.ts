import { once } from 'node:events'
import { InstarError } from '@instar/formats'
import { expect, it } from 'vitest'
import { IpcChannel } from '../../src/helper/ipc-channel.js'

function callerOf(work: (...args: never[]) => unknown): IpcChannel {
  const helper = new IpcChannel(message => setImmediate(() => caller.receive(structuredClone(message))), { work })
  const caller: IpcChannel = new IpcChannel(message => setImmediate(() => helper.receive(structuredClone(message))))
  return caller
}

it('runs callbacks at the caller', async () => {
  const caller = callerOf(({ double }: { double: (n: number) => Promise<number> }) => double(4))
  expect(await caller.call('work', [{ double: (n: number) => 2 * n }])).toBe(8)
})

it.each([
  new InstarError('DiskFull', 'full', { detail: { path: '/a' } }),
  Object.assign(new Error('gone'), { code: 'ENOENT' })
])('keeps the class and the fields of %s', async error => {
  await expect(callerOf(() => Promise.reject(error)).call('work', [])).rejects.toStrictEqual(error)
})

it('rejects with the reason of an abort, but only after the work has ended', async () => {
  let hasEnded = false
  const caller = callerOf(async (signal: AbortSignal) => {
    await once(signal, 'abort')
    hasEnded = true
    signal.throwIfAborted()
  })
  await expect(caller.call('work', [AbortSignal.abort('halted')])).rejects.toBe('halted')
  expect(hasEnded).toBe(true)
})

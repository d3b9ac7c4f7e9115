import { expect, test } from 'vitest'
import { ValidationQueue } from '../../src/overlay/validation-queue.js'

const limits = { judgingPerPeerMax: 2, judgingMax: 3, waitingPerPeerMax: 4, waitingBytesPerPeerMax: 100 }

/** Starts message validations that finish only when the test calls `endFirst`. */
function controlled() {
  const queue = new ValidationQueue(limits)
  const begun: string[] = []
  const ends: (() => void)[] = []
  const submit = (peer: string, what: string, bytes = 1) =>
    queue.enqueue(peer, bytes, () => {
      begun.push(what)
      return new Promise<string>(resolve => ends.push(() => resolve(what)))
    })
  const endFirst = async () => {
    ends.shift()?.()
    await new Promise(resolve => setImmediate(resolve))
  }
  return { submit, begun, endFirst }
}

test('a neighbour that sends many messages delays only its own messages', async () => {
  const { submit, begun, endFirst } = controlled()
  for (let i = 1; i <= 5; i++) void submit('flooder', `f${i}`)
  void submit('honest', 'h1')
  expect(begun).toEqual(['f1', 'f2', 'h1'])
  void submit('honest', 'h2')
  void submit('third', 't1')
  await endFirst()
  await endFirst()
  await endFirst()
  // Each neighbour gets one turn, although the attacker's messages came first.
  expect(begun.slice(3).sort()).toEqual(['f3', 'h2', 't1'])
})

test('limits the number and the bytes of waiting messages of one neighbour', () => {
  const { submit } = controlled()
  const taken = Array.from({ length: 10 }, (_, i) => submit('flooder', `${i}`)).filter(each => each !== undefined)
  expect(taken).toHaveLength(limits.judgingPerPeerMax + limits.waitingPerPeerMax)
  expect(submit('large', 'a', 101)).toBeUndefined()
  expect(submit('large', 'b', 100)).toBeDefined()
})

test('passes on results and errors, and continues after an error', async () => {
  const queue = new ValidationQueue(limits)
  await expect(queue.enqueue('a', 1, () => Promise.reject(new Error('disk full')))).rejects.toThrow('disk full')
  for (let i = 0; i < 10; i++) expect(await queue.enqueue('a', 1, () => Promise.resolve(i))).toBe(i)
})

test('lets the event loop run during a backlog', async () => {
  const queue = new ValidationQueue()
  let validated = 0
  const all = Array.from({ length: 1000 }, async () => queue.enqueue('a', 1, async () => validated++))
  await new Promise(resolve => setImmediate(resolve))
  expect(validated).toBeLessThan(50)
  await Promise.all(all)
  expect(validated).toBe(1000)
})

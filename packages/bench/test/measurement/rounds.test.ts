import { expect, test } from 'vitest'
import { measureInInterleavedRounds } from '../../src/measurement/rounds.js'

test('measures all subjects in each round, and reverses their order every time', async () => {
  const order: string[] = []
  const results = await measureInInterleavedRounds({
    subjects: ['a', 'b', 'c'],
    rounds: 3,
    async measure(subject, round) {
      order.push(subject)
      return `${subject}${round}`
    }
  })
  expect(order.join('')).toBe('abccbaabc')
  expect([...results]).toEqual([
    ['a', ['a0', 'a1', 'a2']],
    ['b', ['b0', 'b1', 'b2']],
    ['c', ['c0', 'c1', 'c2']]
  ])
})

test('throws the error of the first failed measurement', async () => {
  const measure = (): Promise<never> => Promise.reject(new Error('broken'))
  await expect(measureInInterleavedRounds({ subjects: ['a'], rounds: 2, measure })).rejects.toThrow('broken')
})

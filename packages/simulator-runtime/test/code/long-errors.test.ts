import { messageOf } from '@instar/formats'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { validateWithSchema } from '../../src/code/validate.js'

// An error text can quote the input of a caller. A quadratic search in this text would block the host for minutes.
const spaces = ' '.repeat(100_000)

function cpuMsOf(work: () => void): number {
  const before = process.cpuUsage()
  work()
  return process.cpuUsage(before).user / 1000
}

it('the message of an error with many spaces takes little time', () => {
  expect(cpuMsOf(() => messageOf(new Error(`${spaces}x`)))).toBeLessThan(1000)
  expect(messageOf(new Error('a  b \n\n c'))).toBe('a  b c')
})

it('an invalid argument with many spaces is refused in little time', () => {
  const refuse = () => validateWithSchema(z.strictObject({})['~standard'], { [spaces]: 1 }, flaw => new Error(flaw))
  expect(cpuMsOf(() => expect(refuse).toThrow('Unrecognized key'))).toBeLessThan(1000)
})

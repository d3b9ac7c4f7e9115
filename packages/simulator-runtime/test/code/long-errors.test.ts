import { messageOf } from '@instar/formats'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { stopIfHanging } from '../../../../test/fixtures/stop-if-hanging.js'
import { validateWithSchema } from '../../src/code/validate.js'

// An error text can quote the input of a caller. A quadratic search in this text would block the host for hours.
const spaces = ' '.repeat(4_000_000)

it('the message of an error with many spaces takes linear time', () => {
  expect(stopIfHanging(() => messageOf(new Error(`x${spaces}x`)))).toMatch(/^x +…$/)
  expect(messageOf(new Error('a  b \n\n c'))).toBe('a  b c')
})

it('an invalid argument with many spaces is refused in linear time', () => {
  const refuse = () => validateWithSchema(z.strictObject({})['~standard'], { [spaces]: 1 }, flaw => new Error(flaw))
  expect(() => stopIfHanging(refuse)).toThrow('Unrecognized key')
})

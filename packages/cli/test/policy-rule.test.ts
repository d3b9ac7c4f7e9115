import { expect, it } from 'vitest'
import { parseRule, ruleName } from '../src/commands/policy.js'

it('keep-out sets the rule keepOut', () => {
  expect(parseRule('keep-out', ['on'])).toEqual({ keepOut: true })
  expect(parseRule('keep-out', ['off'])).toEqual({ keepOut: false })
  expect(ruleName('keepOut')).toBe('keep-out')
})

it.each(['yes', 'on off', 'constructor'])('keep-out refuses the value "%s"', value => {
  expect(() => parseRule('keep-out', value.split(' '))).toThrow('is not a valid value of keep-out. Expected: on | off.')
})

it.each(['keepOut', 'constructor'])('the unknown rule %s is answered with the list of rules', name => {
  expect(() => parseRule(name, ['on'])).toThrow(/There is no rule .*keep-out/)
})

import { expect, it } from 'vitest'
import { parsePolicyRule, toPolicyRuleCliName } from '../src/commands/policy.js'

it('keep-out sets the rule keepOut', () => {
  expect(parsePolicyRule('keep-out', ['on'])).toEqual({ keepOut: true })
  expect(parsePolicyRule('keep-out', ['off'])).toEqual({ keepOut: false })
  expect(toPolicyRuleCliName('keepOut')).toBe('keep-out')
})

it.each(['yes', 'on off', 'constructor'])('keep-out refuses the value "%s"', value => {
  expect(() => parsePolicyRule('keep-out', value.split(' '))).toThrow(
    'is not a valid value of keep-out. Expected: on | off.'
  )
})

it.each(['keepOut', 'constructor'])('the unknown rule %s is answered with the list of rules', name => {
  expect(() => parsePolicyRule(name, ['on'])).toThrow(/There is no rule .*keep-out/)
})

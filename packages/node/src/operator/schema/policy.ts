import * as z from 'zod'
import { policyFieldSchema, policyOverridesSchema } from './policy-schema.js'
import { jsonSchema } from './requests.js'

export const policyChangeSchema = z.strictObject({
  set: policyOverridesSchema
    .optional()
    .describe('Rules that replace those of the configuration file until they are unset. `null` removes a rule.'),
  unset: z.array(policyFieldSchema).max(16).optional()
})

export const policySchema = z.object({
  rules: z.array(
    z.object({
      rule: policyFieldSchema,
      value: jsonSchema
        .optional()
        .describe('Has the same form as in `policy` of `config.json`. Absent if the rule is not set.'),
      from: z.enum(['default', 'file', 'operator']).describe('`operator`: set while the peer was running.')
    })
  )
})

export type PolicyChange = z.output<typeof policyChangeSchema>

import * as z from 'zod'

/** The names that a token can have. */
export const tokenNamePattern = /^[A-Za-z][\w.-]{0,39}$/

export const tokenNameSchema = z.strictObject({ name: z.string().regex(tokenNamePattern) })
export const tokenRequestSchema = tokenNameSchema.extend({
  class: z.string().min(1).max(255).optional().describe('The only class that the token can call.'),
  methods: z
    .array(z.string().min(1).max(255))
    .min(1)
    .max(256)
    .optional()
    .describe('The only methods that the token can call.')
})
const tokenSchema = z.object({ ...tokenRequestSchema.shape, created: z.iso.datetime() })
export const tokenListSchema = z.object({ tokens: z.array(tokenSchema) })
export const newTokenSchema = tokenSchema.extend({ secret: z.string() })

/** The name and the scope of a token for the HTTP listener. */
export type TokenRequest = z.infer<typeof tokenRequestSchema>
/** A token without its secret. */
export type ShownToken = z.infer<typeof tokenSchema>
/** A token with its secret, which the peer shows only once. */
export type NewToken = z.infer<typeof newTokenSchema>

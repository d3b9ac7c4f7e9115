import * as z from 'zod'

/** Matches a valid token name. */
export const tokenNamePattern = /^[A-Za-z][\w.-]{0,39}$/

/** The prefix of every token secret. It distinguishes tokens from the service's own credentials in `Authorization`. */
export const tokenPrefix = 'instar_'

/** Matches a token's secret: the prefix, and 32 bytes in base64url. */
export const tokenSecretPattern = /^instar_[\w-]{43}$/

/** How long a token is valid by default. */
export const defaultTokenLifetimeMs = 730 * 86_400_000

/** The schema of a token in the admission document. */
export const tokenSchema = z
  .strictObject({
    name: z.string().regex(tokenNamePattern),
    /** The Ed25519 public key that belongs to the token's secret. */
    key: z.string().regex(/^[0-9a-f]{64}$/),
    expires: z.iso.datetime(),
    /** How long the token was valid when it was signed. Present only if that is shorter than {@link defaultTokenLifetimeMs}. */
    lifeMs: z.int().min(0).exactOptional(),
    /** `read` allows all queries. `write` allows all methods. */
    scope: z.enum(['read', 'write']).exactOptional(),
    /** Methods that the token allows in addition to its scope. */
    methods: z.array(z.string().min(1).max(255)).min(1).max(256).exactOptional(),
    /** The only class that the token can call. */
    class: z.string().min(1).max(255).exactOptional()
  })
  .refine(({ scope, methods }) => scope !== undefined || methods !== undefined, 'it allows no method')

/** The public part of a client's credential: who may call what, and until when. The admission document lists all tokens. */
export type Token = Readonly<z.infer<typeof tokenSchema>>

/**
 * Describes what a token may call. For example, "queries, add of class Notes" means that it may call all queries and the method `add` of
 * the class `Notes`.
 */
export function describeTokenScope({ scope, methods = [], class: className }: Token): string {
  const allowed = scope === 'write' ? ['all methods'] : scope === 'read' ? ['queries', ...methods] : methods
  return `${allowed.join(', ')}${className === undefined ? '' : ` of class ${className}`}`
}

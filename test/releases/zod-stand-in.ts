// Replaces zod in the classes of the test vectors. Their bundles are committed, and must contain no third-party code. The validators have
// zod's names. They expose their structure in valibot's plain fields, so that Instar can read it.

type Result = { readonly value: unknown } | { readonly issues: ReadonlyArray<{ readonly message: string }> }

interface Validator {
  readonly accepts: (value: unknown) => boolean
}

function define(type: string, accepts: Validator['accepts'], structure: object = {}) {
  const validate = (value: unknown): Result => (accepts(value) ? { value } : { issues: [{ message: `not ${type}` }] })
  const validator = {
    kind: 'schema',
    type,
    ...structure,
    accepts,
    '~standard': { version: 1, vendor: 'valibot', validate },
    nullable: (): Validator => define('nullable', value => value === null || accepts(value), { wrapped: validator })
  }
  return validator
}

export const string = () => define('string', value => typeof value === 'string')
export const int = () => define('number', value => typeof value === 'number')
const nothing = () => define('void', value => value === undefined)
export { nothing as void }

export const array = (item: Validator) =>
  define('array', value => Array.isArray(value) && value.every(item.accepts), { item })

export const tuple = (items: readonly Validator[]) =>
  define(
    'strict_tuple',
    value => Array.isArray(value) && value.length === items.length && items.every((item, i) => item.accepts(value[i])),
    { items }
  )

export function object(entries: Readonly<Record<string, Validator>>) {
  const hasFields = (value: Record<string, unknown>): boolean =>
    Object.keys(value).every(name => name in entries) &&
    Object.entries(entries).every(([name, field]) => field.accepts(value[name]))
  return define('strict_object', value => typeof value === 'object' && value !== null && hasFields({ ...value }), {
    entries
  })
}

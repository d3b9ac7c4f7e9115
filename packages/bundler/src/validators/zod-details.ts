import {
  inspectValidator,
  isOptionalShape,
  listUnionOptions,
  type ValidatorShape
} from '@instar/simulator-runtime/shapes'
import { listOptions, type Validator, type ValidatorDetails, type ValidatorOption } from './details.js'
import { formatDefaultValue, formatValue } from './value-text.js'

/** The internal fields of a validator or a check of zod 4 (https://zod.dev/packages/core). */
interface ZodNode extends Validator {
  readonly _zod: {
    readonly def: Definition
    readonly constr: new (def: object) => ZodNode
    readonly traits: ReadonlySet<string>
    readonly values?: ReadonlySet<unknown>
  }
}

/** Each `type` has only some of these fields. */
interface Definition extends Readonly<Record<'keyType' | 'valueType' | 'left' | 'right' | 'in' | 'out', ZodNode>> {
  readonly type: string
  readonly checks?: readonly ZodNode[]
  readonly check?: string
  readonly format?: string
  readonly pattern?: RegExp
  readonly hostname?: RegExp
  readonly fn?: unknown
  readonly inclusive?: boolean
  readonly discriminator?: string
  readonly partial?: boolean
  readonly defaultValue: unknown
  readonly catchValue: (context: object) => unknown
}

/** The fields that the shape or this file reads, and those that only affect error messages or speed. */
const ignored = new Set(
  `type checks check format pattern hostname value minimum maximum length inclusive prefix suffix includes shape catchall element items
  rest options entries values keyType valueType partial left right in out innerType parts defaultValue discriminator unionFallback abort
  error message path params instarRevision`.split(/\s+/)
)
const effects = {
  coerce: 'repair',
  offset: 'leniency',
  local: 'leniency',
  precision: 'limit',
  protocol: 'limit',
  version: 'limit',
  alg: 'limit'
} as const
/** The formats whose patterns are part of the shape, or belong to zod although it defines them as an author would. */
const formatsWithKnownPattern = /^(regex|starts_with|ends_with|includes|hex|hostname|(md5|sha\d+)_(hex|base64(url)?))$/
/** Matches `z.regexes.domain`, which `z.httpUrl()` sets as its `hostname`, and which differs between releases. */
const domainPattern =
  /^\^(\(\?=\.\{1,253\}\$\))?\(\[a-zA-Z0-9\]\(\?:\[a-zA-Z0-9-\]\{0,61\}\[a-zA-Z0-9\]\)\?\\\.\)\+\[a-zA-Z\]\{2,(63)?\}\$$/

/** Reads the details of a zod or zod/mini validator. */
export function readZodDetails(validator: Validator, shape: ValidatorShape): ValidatorDetails {
  const node = validator as ZodNode
  const { def } = node._zod
  const checks = [node, ...(def.checks ?? [])].filter(each => !['describe', 'meta'].includes(each._zod.def.check ?? ''))
  const options = [...checks.flatMap(listCheckOptions), ...listTypeOptions(node, shape)]
  if (def.type === 'default' || def.type === 'prefault')
    return { options, defaults: { '': formatDefaultValue(() => def.defaultValue) } }
  if (def.type === 'record') return { options, requiredRecordKeys: listRequiredRecordKeys(node) }
  return { options, furtherTypes: listFurtherTypes(def, shape).map(inspectValidator) }
}

function listTypeOptions({ _zod: { def, traits } }: ZodNode, shape: ValidatorShape): ValidatorOption[] {
  const limitIf = (isSet: boolean, text: string): ValidatorOption[] => (isSet ? [{ text, effect: 'limit' }] : [])
  switch (def.type) {
    case 'catch': {
      const value = formatDefaultValue(() => def.catchValue({ issues: [], error: { issues: [] } }))
      return [{ text: `catch ${value}`, effect: 'repair' }]
    }
    case 'prefault':
      return [{ text: 'prefault', effect: 'limit' }]
    case 'optional':
      return limitIf(traits.has('$ZodExactOptional'), 'exact optional')
    case 'nonoptional':
      return limitIf(isOptionalShape(shape), 'required')
    case 'union':
      return limitIf(def.inclusive === false && def.discriminator === undefined, 'xor')
    case 'pipe':
      return def.in._zod.def.type === 'transform' ? [{ text: 'preprocess', effect: 'repair' }] : []
    case 'record':
      // The normal form must not depend on zod's release, so it omits the keys whose values can be undefined.
      return listEnumKeys(def).flatMap(key => limitIf(!hasOptionalValues(def), `required key ${key}`))
    default:
      return []
  }
}

/** Lists the keys of a record, if they are an enum and the record is not partial. */
function listEnumKeys({ partial, keyType }: Definition): string[] {
  return partial === true ? [] : Array.from(keyType._zod.values ?? [], key => formatValue(key))
}

function hasOptionalValues({ valueType }: Definition): boolean {
  return listUnionOptions(inspectValidator(valueType)).some(isOptionalShape)
}

/** Lists the keys that a record must have. If its values can be undefined, that depends on zod's release, so this asks the validator. */
function listRequiredRecordKeys({ _zod: { def, constr: RecordType } }: ZodNode): string[] {
  const keys = listEnumKeys(def)
  if (keys.length === 0 || !hasOptionalValues(def)) return keys
  const result = new RecordType({ ...def, checks: [] })['~standard'].validate({})
  if (!(result instanceof Promise)) return result.issues === undefined ? [] : keys
  // A rule of the author is asynchronous, or has thrown. Its outcome is unknown here, so assume the stricter one.
  result.catch(() => undefined)
  return keys
}

function listCheckOptions(node: ZodNode): ValidatorOption[] {
  const { def } = node._zod
  const { format: rule, pattern, hostname } = def
  const options = listOptions(def, ignored, { effects, rule })
  if (rule === undefined) return options
  if (hostname !== undefined)
    options.push({
      text: `hostname ${domainPattern.test(hostname.source) ? 'domain' : hostname}`,
      effect: 'limit',
      rule
    })
  if (hasOwnPattern(node)) options.push({ text: `pattern ${pattern}`, effect: 'unknown', rule })
  return options
}

/** Whether the author has given a format its pattern. zod's own patterns change between releases. */
function hasOwnPattern({ _zod: { def, constr: Format } }: ZodNode): boolean {
  const { pattern, format = '', fn } = def
  if (pattern === undefined || formatsWithKnownPattern.test(format)) return false
  return (
    fn !== undefined ||
    String(new Format({ ...def, pattern: undefined, checks: [] })._zod.def.pattern) !== String(pattern)
  )
}

function listFurtherTypes(def: Definition, shape: ValidatorShape): ZodNode[] {
  if (def.type === 'intersection' && shape.kind === 'opaque') return [def.left, def.right]
  return def.type === 'pipe' && [def.in, def.out].every(each => each._zod.def.type !== 'transform') ? [def.out] : []
}

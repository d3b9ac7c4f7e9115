import { inspectValidator, isOptionalShape, type ValidatorShape } from '@instar/simulator-runtime/shapes'
import { listOptions, type Validator, type ValidatorDetails, type ValidatorOption } from './details.js'
import { formatDefaultValue, formatValue } from './value-text.js'

/** A schema or an action of valibot (https://valibot.dev/guides/internal-architecture/). */
interface ValibotNode extends Validator {
  readonly kind: 'schema' | 'validation' | 'transformation' | 'metadata'
  readonly type: string
  readonly pipe?: readonly ValibotNode[]
  readonly requirement?: unknown
  readonly default?: unknown
  readonly fallback?: unknown
}

/** The fields that the shape or this file reads, and those that only affect error messages, TypeScript types or speed. */
const ignored = new Set(
  `kind type pipe requirement entries item items rest key value options enum literal wrapped default fallback async expects
  message name cache cacheConfig instarRevision`.split(/\s+/)
)
/** The transformations after which the shape still has the rules of a pipe. */
const harmless = /^(trim(_start|_end)?|to_(lower|upper)_case|normalize|brand|flavor|readonly)$/

/** Reads the details of a valibot validator. */
export function readValibotDetails(validator: Validator, shape: ValidatorShape): ValidatorDetails {
  const node = validator as ValibotNode
  const actions = flattenPipe(node).slice(1)
  const end = actions.findIndex(
    ({ kind, type }) => kind === 'schema' || (kind === 'transformation' && !harmless.test(type))
  )
  const later = end === -1 ? [] : actions.slice(end)
  const options: ValidatorOption[] = [
    ...listSchemaOptions(node, shape),
    ...actions.flatMap(each => (each.kind === 'schema' || each.kind === 'metadata' ? [] : listActionOptions(each))),
    ...later.flatMap(each => (each.kind === 'validation' && each.type !== 'check' ? describeLaterRule(each) : []))
  ]
  return {
    options,
    furtherTypes: later.filter(each => each.kind === 'schema').map(inspectValidator),
    ...(node.default !== undefined && node.type !== 'nullable' && { defaults: { '': formatGiven(node.default) } })
  }
}

function flattenPipe(node: ValibotNode): ValibotNode[] {
  return node.pipe?.flatMap(flattenPipe) ?? [node]
}

function listSchemaOptions(node: ValibotNode, shape: ValidatorShape): ValidatorOption[] {
  const { type, fallback } = node
  const options = listOptions(node, ignored)
  if ('fallback' in node) options.push({ text: `catch ${formatGiven(fallback)}`, effect: 'repair' })
  if (type === 'tuple') options.push({ text: 'ignores further items', effect: 'repair' })
  if (type === 'exact_optional') options.push({ text: 'exact optional', effect: 'limit' })
  if (type === 'non_optional' && isOptionalShape(shape)) options.push({ text: 'required', effect: 'limit' })
  if ((type === 'nullable' || type === 'nullish') && node.default !== undefined)
    options.push({ text: `null becomes ${formatGiven(node.default)}`, effect: 'unknown' })
  return options
}

function listActionOptions(action: ValibotNode): ValidatorOption[] {
  const { type, requirement } = action
  const options = listOptions(action, ignored, {
    rule: action.kind === 'validation' && type.endsWith('check') ? undefined : type
  })
  // The algorithms of `v.hash` show only in its pattern.
  return type === 'hash' ? [{ text: `pattern ${formatValue(requirement)}`, effect: 'unknown', rule: type }] : options
}

/** Describes a rule that checks the result of a transformation. The shape ends before it. */
function describeLaterRule({ type, requirement }: ValibotNode): ValidatorOption {
  const isBuiltIn = typeof requirement === 'function' || (requirement instanceof RegExp && type !== 'regex')
  return {
    text: `then ${type}${isBuiltIn || requirement === undefined ? '' : ` ${formatValue(requirement)}`}`,
    effect: 'limit'
  }
}

function formatGiven(value: unknown): string {
  return formatDefaultValue(typeof value === 'function' ? (value as () => unknown) : () => value)
}

import { inspectValidator, type ValidatorShape } from '@instar/simulator-runtime/shapes'
import { listOptions, type Validator, type ValidatorDetails, type ValidatorOption } from './details.js'
import { formatDefaultValue } from './value-text.js'

/** A node of arktype 2 or 3 (https://arktype.io/docs/internal). Each `kind` has only some of these fields. */
interface ArkNode extends Validator {
  readonly kind: string
  readonly children: readonly ArkNode[]
  readonly rule?: unknown
  allows(value: unknown): boolean
  readonly inner: { readonly morphs?: ReadonlyArray<ArkNode | (() => unknown)>; readonly structure?: Structure }
}

interface Structure {
  readonly props: ReadonlyArray<{ readonly key: string; readonly inner: { readonly default?: unknown } }>
  readonly sequence?: { readonly tuple: ReadonlyArray<{ readonly kind: string; readonly default?: unknown }> }
  readonly index?: unknown
  readonly undeclared?: string
}

/** The fields that the shape or this file reads, and those that only affect TypeScript types. */
const ignored = new Set(
  `domain proto unit rule exclusive branches ordered reference in morphs declaredIn declaredOut structure predicate pattern divisor min max
  minLength maxLength exactLength before after`.split(/\s+/)
)
const effects = { numberAllowsNaN: 'leniency', dateAllowsInvalid: 'leniency' } as const

/** Reads the details of an arktype validator. */
export function readArktypeDetails(validator: Validator, shape: ValidatorShape): ValidatorDetails {
  const node = validator as ArkNode
  const { morphs = [], structure } = node.inner
  const constraints = node.kind === 'intersection' ? node.children.filter(each => each.kind !== 'structure') : []
  const defaults = [
    ...(structure?.props ?? []).map(({ key, inner }) => [`.${key}`, inner] as const),
    ...(structure?.sequence?.tuple ?? []).map((item, i) => [`[${i}]`, item] as const)
  ].filter(([, part]) => 'default' in part)
  return {
    options: [
      ...[node, ...constraints].flatMap(({ kind, inner }) =>
        listOptions(inner, ignored, { effects, rule: kind === 'pattern' ? kind : undefined })
      ),
      ...(structure === undefined ? [] : listStructureOptions(structure, constraints, shape))
    ],
    defaults: Object.fromEntries(
      defaults.map(([step, { default: given }]) => [
        step,
        formatDefaultValue(typeof given === 'function' ? (given as () => unknown) : () => given)
      ])
    ),
    exactSteps: listExactSteps(shape),
    // In arktype 3, the first of these types is the input of the morph, which its shape does not show.
    furtherTypes: morphs.filter((each): each is ArkNode => 'kind' in each).map(inspectValidator)
  }
}

function listExactSteps(shape: ValidatorShape): string[] {
  const parts = [
    ...(shape.kind === 'object' ? Object.entries(shape.fields).map(([key, field]) => [`.${key}`, field] as const) : []),
    ...(shape.kind === 'list' ? shape.items.map((item, i) => [`[${i}]`, item] as const) : [])
  ]
  // The reader wraps the type of an optional part in a union that has no validator.
  const isExact = (part: ValidatorShape): boolean => {
    const wrapped = part.kind === 'union' && part.source === undefined ? part.options[0] : undefined
    return (wrapped?.source?.validator as ArkNode | undefined)?.allows(undefined) === false
  }
  return parts.filter(([, part]) => isExact(part)).map(([step]) => step)
}

/** Lists what the shape of a record or a tuple omits: the treatment of other keys, and bounds that the items do not imply. */
function listStructureOptions(
  { index, undeclared, sequence }: Structure,
  constraints: readonly ArkNode[],
  shape: ValidatorShape
): ValidatorOption[] {
  if (index !== undefined && (undeclared ?? 'ignore') !== 'ignore')
    return [{ text: `undeclared ${undeclared}`, effect: 'limit' }]
  if (shape.kind !== 'list' || shape.items.length === 0) return []
  const implied = {
    minLength: sequence?.tuple.filter(each => each.kind === 'prefix').length,
    maxLength: shape.rest === undefined ? shape.items.length : Infinity
  }
  return constraints.flatMap(({ kind, rule }) =>
    Object.entries(implied).flatMap(([side, length]): ValidatorOption[] =>
      (kind === side || kind === 'exactLength') && rule !== length
        ? [{ text: `${side} ${String(rule)}`, effect: 'limit' }]
        : []
    )
  )
}

// Two things that a validator does to its input, and that a shape does not show because fingerprints must stay as they are: it can pass
// the input on to further validators, and it can replace an invalid input.

import type { StandardSchemaV1 } from '@standard-schema/spec'
import { andThen, type MaybePromise } from '../values.js'

type Result = StandardSchemaV1.Result<unknown>

/** One validator of a pipe. */
export interface PipeStage {
  readonly validator: StandardSchemaV1
  /** Runs the earlier steps of the pipe, and returns the value that `validator` gets. */
  readonly prepare: (input: unknown) => MaybePromise<Result>
}

interface ZodNode extends StandardSchemaV1 {
  readonly _zod: {
    readonly def: Readonly<Record<'in' | 'out' | 'innerType', ZodNode>> & {
      readonly type: string
      /** The `decode` of a codec. */
      readonly transform?: (value: unknown, payload: { value: unknown; issues: unknown[] }) => unknown
    }
  }
}

interface ValibotNode extends StandardSchemaV1 {
  readonly kind: string
  readonly pipe?: readonly ValibotNode[]
  readonly fallback?: unknown
  '~run'(dataset: { readonly value: unknown }, config: object): MaybePromise<Result>
}

interface ArkNode extends StandardSchemaV1 {
  readonly kind?: string
  readonly rawIn: ArkNode
  readonly inner: { readonly morphs?: readonly ArkNode[] }
  pipe(...morphs: readonly unknown[]): ArkNode
}

const stagesCache = new WeakMap<StandardSchemaV1, readonly PipeStage[]>()
const passOn = (value: unknown): Result => ({ value })

/**
 * Lists the validators of a pipe that get the output of an earlier step, such as the object in `z.preprocess(…, object)` or in
 * `z.codec(z.string(), object, …)`. The list is empty for any other validator.
 */
export function listLaterStages(validator: StandardSchemaV1): readonly PipeStage[] {
  let stages = stagesCache.get(validator)
  if (stages === undefined) stagesCache.set(validator, (stages = findLaterStages(validator)))
  return stages
}

/** Returns the first validator of a zod pipe. The shape of `z.preprocess` leaves it out, and describes the second one. */
export function findFirstZodStage(validator: StandardSchemaV1): StandardSchemaV1 | undefined {
  const def = (validator as Partial<ZodNode>)._zod?.def
  return def?.type === 'pipe' ? def.in : undefined
}

/** Whether a validator such as zod's `catch` or valibot's `fallback` replaces this value, because the value is invalid. */
export function replacesValue(validator: StandardSchemaV1, value: unknown): MaybePromise<boolean> {
  if ('_zod' in validator) {
    const { type, innerType } = (validator as ZodNode)._zod.def
    return type === 'catch' && andThen(innerType['~standard'].validate(value), ({ issues }) => issues !== undefined)
  }
  if (!('fallback' in validator)) return false
  // valibot does not expose the wrapped validator. So run a copy whose fallback is easy to recognise.
  const node = validator as ValibotNode
  const own = node.pipe?.[0]?.fallback === undefined ? node : node.pipe[0]
  const fallback = Symbol('fallback')
  return andThen({ ...own, fallback }['~run']({ value }, {}), result => !result.issues && result.value === fallback)
}

function findLaterStages(validator: StandardSchemaV1): PipeStage[] {
  if ('_zod' in validator) return findZodStages(validator as ZodNode)
  const { vendor } = validator['~standard']
  if (vendor === 'valibot') return findValibotStages(validator as ValibotNode)
  return vendor === 'arktype' ? findArkStages(validator as ArkNode) : []
}

function findZodStages({ _zod: { def } }: ZodNode): PipeStage[] {
  if (def.type !== 'pipe' || def.out._zod.def.type === 'transform') return []
  const decode = (result: Result): MaybePromise<Result> =>
    result.issues || def.transform === undefined
      ? result
      : andThen(def.transform(result.value, { value: result.value, issues: [] }), passOn)
  return [{ validator: def.out, prepare: input => andThen(def.in['~standard'].validate(input), decode) }]
}

function findValibotStages(node: ValibotNode): PipeStage[] {
  const flatten = (each: ValibotNode): ValibotNode[] => each.pipe?.flatMap(flatten) ?? [each]
  const steps = flatten(node).filter(each => each.kind !== 'metadata')
  const runUntil = (end: number) => (input: unknown) =>
    steps
      .slice(0, end)
      .reduce<MaybePromise<Result>>(
        (before, step) => andThen(before, result => (result.issues ? result : step['~run'](result, {}))),
        passOn(input)
      )
  return steps.flatMap((validator, i) =>
    i > 0 && validator.kind === 'schema' ? { validator, prepare: runUntil(i) } : []
  )
}

function findArkStages({ inner: { morphs = [] }, rawIn }: ArkNode): PipeStage[] {
  return morphs.flatMap((validator, i) => {
    // A morph is either a validator or a plain function.
    if (validator.kind === undefined) return []
    const earlier = i === 0 ? rawIn : rawIn.pipe(...morphs.slice(0, i))
    return { validator, prepare: (input: unknown) => earlier['~standard'].validate(input) }
  })
}

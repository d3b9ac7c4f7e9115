// Finds the parts of a value that one validator keeps, and another one drops. The outputs of the two validators cannot show that, because
// defaults and transforms add parts that the caller has not sent. Nor can the value alone, because a pipe may first decode it from a string.

import { inspectValidator } from './shapes/inspect.js'
import { isNullishShape, unwrapShape, type ShapeOfKind, type ValidatorShape } from './shapes/shape.js'
import { findFirstZodStage, listLaterStages, replacesValue } from './shapes/stages.js'
import { andThen, hasKind, listParts, validateAgainstShape, type MaybePromise, type PlainObject } from './values.js'

/** The parts of one value that a validator keeps. */
export interface KeptParts {
  /** The kept fields or items, by their steps, such as `.title`. */
  parts?: Map<string, KeptParts>
  /** The parts that the later validators of a pipe keep. */
  stages?: KeptParts[]
  /** Set if the validator does not look into the value, and so keeps all of it. */
  isWhole?: true
  /** Set if the validator replaces the value with a fallback. */
  isReplaced?: true
}

/** Runs `next` with a result, either at once or as soon as the promise has resolved. */
type Wait = <T>(result: MaybePromise<T>, next: (value: T) => void) => void

/** Returns the parts of a value that the validator of a shape keeps. Rethrows errors from the author's transforms. */
export function findKeptParts(shape: ValidatorShape, value: unknown): MaybePromise<KeptParts> {
  const kept: KeptParts = {}
  const pending: Array<Promise<void>> = []
  visit(shape, value, kept, (result, next) => {
    const done = andThen(result, next)
    if (!(done instanceof Promise)) return
    // Prevent an unhandled rejection, because the promises are awaited one by one.
    done.catch(() => undefined)
    pending.push(done)
  })
  const finish = async (): Promise<KeptParts> => {
    for (const each of pending) await each
    return kept
  }
  return pending.length === 0 ? kept : finish()
}

/** Returns the path of the first part that `kept` has and `other` lacks, such as `[0].label`. */
export function findPathOfDroppedPart(kept: KeptParts, other: KeptParts | undefined): string | undefined {
  if (kept.isReplaced === true) return undefined
  if (other === undefined || other.isReplaced === true) return ''
  if (other.isWhole !== true)
    for (const [step, part] of kept.parts ?? []) {
      const dropped = findPathOfDroppedPart(part, other.parts?.get(step))
      if (dropped !== undefined) return step + dropped
    }
  for (const [i, stage] of (kept.stages ?? []).entries()) {
    const dropped = other.stages?.[i] && findPathOfDroppedPart(stage, other.stages[i])
    if (dropped !== undefined) return dropped
  }
  return undefined
}

function visit(shape: ValidatorShape, value: unknown, kept: KeptParts, wait: Wait): void {
  const validator = shape.source?.validator
  if (validator === undefined) return visitStructure(shape, value, kept, wait)
  wait(replacesValue(validator, value), isReplaced => {
    if (isReplaced) return void (kept.isReplaced = true)
    const first = findFirstZodStage(validator)
    const firstShape = first === undefined ? shape : inspectValidator(first)
    const stages = listLaterStages(validator)
    // If a pipe begins by accepting anything, its next validator counts as the first. Another version may have that validator alone.
    const isOpen = stages.length > 0 && ['any', 'opaque'].includes(unwrapShape(firstShape).kind)
    if (!isOpen) (first === undefined ? visitStructure : visit)(firstShape, value, kept, wait)
    for (const [i, stage] of stages.entries()) {
      const later: KeptParts = isOpen && i === 0 ? kept : {}
      if (later !== kept) (kept.stages ??= []).push(later)
      wait(stage.prepare(value), result => {
        if (!result.issues) visit(inspectValidator(stage.validator), result.value, later, wait)
      })
    }
  })
}

function visitStructure(shape: ValidatorShape, value: unknown, kept: KeptParts, wait: Wait): void {
  if (shape.kind === 'any' || shape.kind === 'opaque') kept.isWhole = true
  else if (shape.kind === 'union') visitUnion(shape, value, kept, wait)
  else if (hasKind(shape, value))
    for (const [key, nested] of listParts(shape, value)) {
      const given = Object.hasOwn(value as object, key) ? (value as PlainObject)[key] : undefined
      if (given === undefined) continue
      const part: KeptParts = {}
      ;(kept.parts ??= new Map()).set(shape.kind === 'list' ? `[${key}]` : `.${key}`, part)
      visit(nested, given, part, wait)
    }
}

/** Visits the first option that accepts the value, as the validator does. */
function visitUnion({ options }: ShapeOfKind<'union'>, value: unknown, kept: KeptParts, wait: Wait): void {
  if (options.some(each => isNullishShape(each) && hasKind(each, value))) return
  const candidates = options.filter(each => each.kind !== 'literal')
  const tryOption = (index: number): void => {
    const option = candidates[index]
    if (option === undefined) return
    if (index === candidates.length - 1) return visit(option, value, kept, wait)
    wait(validateAgainstShape(option, value), problem =>
      problem === undefined ? visit(option, value, kept, wait) : tryOption(index + 1)
    )
  }
  tryOption(0)
}

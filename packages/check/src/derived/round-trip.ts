// Tests the author's converters on single values. A peer rejects the same conversions, but these tests also report which converter is at fault.

import { messageOf } from '@instar/formats'
import { findPathOfLostArrayItem, formatFirstIssue } from '@instar/simulator-runtime/internal'
import type { ArgumentList } from '../arguments/nested-values.js'
import { createViolationError, ViolationError } from '../violation.js'
import { formatValueDifference, formatValueShort } from '../plain-values.js'
import { assumeAdvice } from '../remedies.js'
import type { UpgradeSide } from '../reference/specification-runner.js'
import type { DerivedUpgradeOrExtension } from '../versions.js'
import { LookupError, runConverter, type LookupSource } from '../reference/lookups.js'

/** The direction of a conversion: `up` goes from the old version to the new one, and `down` goes back. */
export type ConverterDirection = 'up' | 'down'
type MethodPair = DerivedUpgradeOrExtension['derivation']['methods'][number]

/** The converters and validators of one type. */
export interface TypeConverters extends Readonly<Record<ConverterDirection, (value: unknown) => unknown>> {
  readonly step: DerivedUpgradeOrExtension
  readonly source: LookupSource
  /** Names the value in messages, such as `the entry "issues/1"`. */
  readonly subject: string
  /** Validates a value, and returns it in the form that the class receives. @throws Error with the validator's message */
  readonly validate: (side: UpgradeSide, value: unknown) => Promise<unknown>
  /** Returns the path of the first part of an old value that `up` and then `down` have lost. Ignores declared losses. */
  readonly findLoss: (original: unknown, restored: unknown) => string | undefined
}

/** Finds the pair of an old method and its new counterpart. `method` is the old name for `up`, and the new name for `down`. */
export function findMethodPair(
  { derivation }: DerivedUpgradeOrExtension,
  direction: ConverterDirection,
  method: string
): MethodPair | undefined {
  return derivation.methods.find(each => each[direction === 'up' ? 'old' : 'new'] === method)
}

/** Returns whether the author has declared that the upgrade drops a field, a part of a value, or a whole collection. */
export function declaresDataLoss({ derivation, upgrade }: DerivedUpgradeOrExtension): boolean {
  const dropsData = upgrade?.drops !== undefined && !derivation.hasOwnTransform
  return derivation.removed.length > 0 || derivation.loses.length > 0 || dropsData
}

/** Returns whether a converter refuses a value on purpose, by throwing `Disallowed`, or because a lookup fails. */
export async function isRefusedBy(
  type: TypeConverters,
  direction: ConverterDirection,
  value: unknown
): Promise<boolean> {
  try {
    await runConverter(type.step, type[direction], value, type.source)
    return false
  } catch (error) {
    return error instanceof LookupError || (error as { instar?: unknown } | undefined)?.instar === 'disallowed'
  }
}

const conversionRemedies: Readonly<Record<ConverterDirection, string>> = {
  up: `Let \`up\` return a valid value. It may throw Disallowed to refuse a call, but it must convert each stored entry. ${assumeAdvice}`,
  down: `Let \`down\` return a valid value. If only the new version can create this value, \`down\` may throw Disallowed, and a rollback then sets the entry aside. ${assumeAdvice}`
}

/** Converts and validates a value. @throws ViolationError */
export async function convertAndValidate(
  type: TypeConverters,
  direction: ConverterDirection,
  value: unknown
): Promise<unknown> {
  const converter = `\`${direction}\` of version ${type.step.version}`
  const side = direction === 'up' ? 'new' : 'old'
  const remedy = conversionRemedies[direction]
  let converted: unknown
  try {
    converted = await runConverter(type.step, type[direction], value, type.source)
  } catch (error) {
    throw createViolationError('converter', `${converter} throws for ${type.subject}: ${messageOf(error)}`, {
      actual: formatValueShort(value),
      remedy
    })
  }
  return type.validate(side, converted).catch((error: unknown) => {
    const text = `${converter} converts ${type.subject} to a value that the ${side} type refuses (${messageOf(error)})`
    throw createViolationError('converter', text, {
      actual: `${formatValueShort(value)} → ${formatValueShort(converted)}`,
      remedy
    })
  })
}

/**
 * Converts an old value with `up`, and converts the result back. Checks that `down` restores the value, except for data that the author
 * drops on purpose.
 * @throws ViolationError
 */
export async function convertUpAndBack(
  type: TypeConverters,
  value: unknown
): Promise<{ readonly converted: unknown; readonly restored: unknown }> {
  const converted = await convertAndValidate(type, 'up', value)
  const restored = await convertAndValidate(type, 'down', converted)
  const lost = type.findLoss(value, restored)
  if (lost === undefined) return { converted, restored }
  const part = lost === '' ? '' : `${lost.replace(/^\./, '')} in `
  const text = `\`up\` and then \`down\` of version ${type.step.version} change ${part}${type.subject}. \`up\` gives ${formatValueShort(converted)}`
  const field = /\.([^.[]+)[^.]*$/.exec(lost)?.[1]
  const whole = "loses: 'what is lost'"
  const declaration =
    field === undefined
      ? whole
      : `loses: { ${field}: 'what is lost' }, or ${whole} if the change converts a whole value`
  throw createViolationError('converter', text, {
    ...formatValueDifference(value, restored),
    remedy: `Let \`down\` restore the value. If \`up\` drops data on purpose, declare it in that change: ${declaration}. ${assumeAdvice}`
  })
}

/**
 * Converts the arguments of an old call to the new version. Returns `undefined` if `up` refuses them.
 *
 * @throws ViolationError if an upgraded peer would refuse the call for no declared reason
 */
export async function convertArgumentsToNewVersion(
  step: DerivedUpgradeOrExtension,
  pair: MethodPair,
  args: ArgumentList,
  source: LookupSource
): Promise<ArgumentList | undefined> {
  const type = createArgumentConverters(step, pair, source)
  const valid = await type.validate('old', args)
  if (await isRefusedBy(type, 'up', valid)) return undefined
  return (await convertUpAndBack(type, valid)).converted as ArgumentList
}

/** Converts the arguments of a new call to the old version. Returns `undefined` if the old contract cannot express them. */
export async function convertArgumentsToOldVersion(
  step: DerivedUpgradeOrExtension,
  pair: MethodPair,
  args: ArgumentList,
  source: LookupSource
): Promise<ArgumentList | undefined> {
  const type = createArgumentConverters(step, pair, source)
  try {
    const valid = (await type.validate('new', args)) as ArgumentList
    const old = (await convertAndValidate(type, 'down', valid)) as ArgumentList
    return findPathOfLostArrayItem(valid, (await convertAndValidate(type, 'up', old)) as ArgumentList) === undefined
      ? old
      : undefined
  } catch (error) {
    if (error instanceof ViolationError) return undefined
    throw error
  }
}

function createArgumentConverters(
  step: DerivedUpgradeOrExtension,
  pair: MethodPair,
  source: LookupSource
): TypeConverters {
  return {
    ...pair.args,
    step,
    source,
    subject: `the arguments of ${pair.old}`,
    findLoss(original, restored) {
      // The authoring functions of 0.5.0 cannot say which types a declared loss covers. Assume that it covers all arguments.
      const find = pair.args.findUndeclaredLoss ?? (declaresDataLoss(step) ? undefined : findPathOfLostArrayItem)
      return find?.(original as ArgumentList, restored as ArgumentList)
    },
    async validate(side, value) {
      const result = await step[side === 'old' ? 'past' : 'future'].inputs?.get(pair[side])?.validate(value)
      if (result?.issues !== undefined) throw new Error(formatFirstIssue(result.issues))
      // Drop trailing `undefined` values, because an omitted last argument is the same as `undefined`.
      const args = (result?.value ?? value) as ArgumentList
      return args.slice(0, args.findLastIndex(each => each !== undefined) + 1)
    }
  }
}

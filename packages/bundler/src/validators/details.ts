// A shape omits some things that decide how a validator behaves: defaults, coercion, the options of a format. Fingerprints and hosts use
// shapes, and must never change. So only the build reads these details, from the validator of each shape.
//
// A detail must depend only on the author's source, and not on the release of the library.

import type { ValidatorShape } from '@instar/simulator-runtime/shapes'
import { formatValue } from './value-text.js'

/** The validator from which a shape was read. */
export type Validator = NonNullable<ValidatorShape['source']>['validator']

/** What a validator does beyond its shape. */
export interface ValidatorDetails {
  readonly options: readonly ValidatorOption[]
  /** The text of each default, by the step to its value. The step is empty for the value itself, and `.title` for a field. */
  readonly defaults?: Readonly<Record<string, string>>
  /** The steps to the fields or items that may be absent, but refuse `undefined`. Other libraries than arktype have an option for that. */
  readonly exactSteps?: readonly string[]
  /** The keys that a record must have. They are not part of the normal form, because they can depend on the library's release. */
  readonly requiredRecordKeys?: readonly string[]
  /** The types that a value must pass too, such as the second type of a pipe. */
  readonly furtherTypes?: readonly ValidatorShape[]
}

/** One option of a validator. */
export interface ValidatorOption {
  /** The name and the value, such as `precision 3`. */
  readonly text: string
  /**
   * - `limit`: the validator accepts fewer values with this option.
   * - `leniency`: it accepts more values.
   * - `repair`: it accepts more values, but turns them into values that it accepts anyway.
   * - `unknown`: adding the option and removing it are both differences.
   */
  readonly effect: 'limit' | 'leniency' | 'repair' | 'unknown'
  /** The name of the rule to which the option belongs, such as `datetime`. */
  readonly rule?: string
}

/**
 * Returns each field of a library's definition as an option, unless it is unset, private, a function, or in `ignored`.
 * @param effects the effects of the known options
 */
export function listOptions(
  definition: object,
  ignored: ReadonlySet<string>,
  {
    effects = {},
    rule
  }: { effects?: Readonly<Record<string, ValidatorOption['effect']>>; rule?: string | undefined } = {}
): ValidatorOption[] {
  return Object.keys(definition)
    .filter(name => !ignored.has(name) && !/^[_~]/.test(name))
    .flatMap(name => {
      const value: unknown = Reflect.get(definition, name)
      if ((value ?? false) === false || value === '' || typeof value === 'function') return []
      const text = value === true ? name : `${name} ${formatValue(value)}`
      return { text, effect: effects[name] ?? 'unknown', ...(rule !== undefined && { rule }) }
    })
}

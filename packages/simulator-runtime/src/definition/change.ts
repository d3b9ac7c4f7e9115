import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { Contract, DelegateOf, ObjectOf } from '../contract/contract.js'
import type { SimulationContext } from './context.js'

/** The values that a validator accepts. Converters work on these, so a field with a default can be absent. */
type Value<Type extends StandardSchemaV1> = StandardSchemaV1.InferInput<Type>

/** How one type differs between two versions. Create it with {@link change}. */
export interface Change {
  readonly from: StandardSchemaV1
  readonly to: StandardSchemaV1
  readonly renamed?: Readonly<Record<string, string>>
  readonly added?: Readonly<Record<string, unknown>>
  readonly removed?: Readonly<Record<string, unknown>>
  readonly loses?: string
  /** Converts an old value to the new type. */
  readonly up?: (value: unknown, convert: Convert) => unknown
  /** Converts a new value to the old type. */
  readonly down?: (value: unknown, convert: Convert) => unknown
}

/** Applies all changes of the upgrade to a value, for example `convert.up(V1.Issue, V2.Issue, issue)`. */
export interface Convert {
  /** Converts a value of an old type to a new type. */
  up<Old extends StandardSchemaV1, New extends StandardSchemaV1>(from: Old, to: New, value: Value<Old>): Value<New>
  /** Converts a value of a new type to an old type. */
  down<New extends StandardSchemaV1, Old extends StandardSchemaV1>(from: New, to: Old, value: Value<New>): Value<Old>
}

/** Converts a whole value. Both functions must be pure and synchronous. In a call, they may throw `Disallowed`. */
export interface ValueChange<Old, New> {
  /** Converts an old value to the new type. */
  readonly up: (value: Old, convert: Convert) => New
  /** Converts a new value to the old type. */
  readonly down: (value: New, convert: Convert) => Old
  /** Describes the data that `up` discards on purpose. Without this field, a peer refuses the upgrade if `down` cannot restore a converted entry. */
  readonly loses?: string
}

/**
 * Converts the fields of an object. `up` and `down` get the whole object, and return only the fields that they compute. Instar converts all
 * other fields that both types have, including any that the function returns unchanged.
 */
export interface FieldChange<Old, New, Renamed, Added extends keyof New, Removed extends keyof Old> {
  /** The new name of each renamed field, by its old name. */
  readonly renamed?: Renamed & Readonly<Record<Exclude<keyof Renamed, keyof Old>, never>>
  /** The value that each new field has for old callers and old entries. */
  readonly added?: { readonly [Key in Added]: New[Key] }
  /** The value that old callers see for each field that the new type drops. */
  readonly removed?: { readonly [Key in Removed]: Old[Key] }
  /** Converts an old value to the new type. */
  readonly up?: (value: Old, convert: Convert) => NoInfer<Computed<Old, New, Renamed[keyof Renamed] | Added>>
  /** Converts a new value to the old type. */
  readonly down?: (value: New, convert: Convert) => NoInfer<Computed<New, Old, keyof Renamed | Removed>>
  /** Describes the data that `up` discards on purpose. Without this field, a peer refuses the upgrade if `down` cannot restore a converted entry. */
  readonly loses?: string
}

/** The return type of a converter. It must include each field that only `To` has. A nested object may keep its type from `From`. */
type Computed<From, To, Explained> = {
  readonly [Key in keyof To as Exclude<Key, keyof Declared<From> | Explained>]: To[Key]
} & {
  readonly [Key in keyof Declared<To>]?:
    | Declared<To>[Key]
    | (Key extends keyof From ? Extract<From[Key], object> : never)
    | undefined
}

/** An object's type without its index signature. */
type Declared<T> = { [Key in keyof T as string extends Key ? never : Key]: T[Key] }

/** Whether a validator describes a single object with known fields, rather than a union, a list, a record or `json<T>()`. */
type HasFields<Type extends StandardSchemaV1, T = Value<Type>, Whole = T> = keyof Type extends '~standard'
  ? false
  : T extends readonly unknown[] | Date | Uint8Array | string | number
    ? false
    : [Whole, T] extends [T, object]
      ? [keyof Declared<T>] extends [never]
        ? false
        : true
      : false

/**
 * Declares how a type of the old version converts to a type of the new version, and back. Instar applies the change wherever the old
 * contract has `from` and the new one has `to`, and to the stored data. Pass the same validator objects that the contracts use, because a
 * copy counts as a different type.
 */
export function change<
  Old extends StandardSchemaV1,
  New extends StandardSchemaV1,
  // oxlint-disable-next-line typescript/no-empty-object-type -- nothing is renamed
  const Renamed extends { readonly [Key in keyof Value<Old>]?: keyof Value<New> } = {},
  Added extends keyof Value<New> = never,
  Removed extends keyof Value<Old> = never
>(
  from: Old,
  to: New,
  converter: HasFields<Old> | HasFields<New> extends true
    ? FieldChange<Value<Old>, Value<New>, Renamed, Added, Removed>
    : ValueChange<Value<Old>, Value<New>>
): Change {
  return { ...(converter as object), from, to }
}

/**
 * The types of the stored JSON values, by name. A name is a sublevel, a key, or a key prefix up to a `/`. Nested sublevels are joined by
 * `/`, and `*` stands for any text without `/`. The longest matching name applies.
 *
 * Each value is the old type, or a pair of the old and the new type.
 */
export type StoredTypes = Readonly<
  Record<string, StandardSchemaV1 | readonly [old: StandardSchemaV1, next: StandardSchemaV1]>
>

/** Methods of a derived simulation object that are written by hand. A string refuses every call, with that reason. */
export type MethodsByHand<Serves extends Contract, Delegate extends Contract> = {
  readonly [M in keyof Serves['methods']]?:
    | string
    | ((
        args: Parameters<DelegateOf<Serves>[M]>,
        ctx: SimulationContext<Delegate>,
        convert: Convert
      ) => ReturnType<ObjectOf<Serves>[M]>)
}

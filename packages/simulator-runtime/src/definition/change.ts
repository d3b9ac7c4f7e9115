import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { Contract, DelegateOf, ObjectOf } from '../contract/contract.js'
import type { CollectionDefinition, ReadOnlyCollectionsOf, WriteOnlyCollectionsOf } from './collection.js'
import type { SimulationContext } from './context.js'

/** The input type of a validator. Converters work on input values, before defaults are filled in, so a field with a default can be absent. */
type Value<Type extends StandardSchemaV1> = StandardSchemaV1.InferInput<Type>

/** How one type differs between two versions. Create it with {@link change}. */
export interface Change {
  readonly from: StandardSchemaV1
  readonly to: StandardSchemaV1
  readonly renamed?: Readonly<Record<string, string>>
  readonly added?: Readonly<Record<string, unknown>>
  readonly removed?: Readonly<Record<string, unknown>>
  readonly loses?: string | Readonly<Record<string, string>>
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
  /**
   * Reads a value through a query, for example `convert.lookup(contract).amount(id)`. Both versions must have that query with the same
   * types. The query may read entries by their keys or through a unique index, and may use nothing else of `ctx`. The converter runs again
   * once the result is known.
   */
  lookup<C extends Contract>(contract: C): LookupsOf<C>
}

/** The methods of a contract as synchronous functions. Only a query can be looked up. */
export type LookupsOf<C extends Contract> = {
  readonly [M in keyof C['methods']]: (
    ...args: Extract<Value<C['methods'][M]['input']>, readonly unknown[]>
  ) => StandardSchemaV1.InferOutput<C['methods'][M]['output']>
}

/**
 * Converts a whole value. Both functions must be pure and synchronous. When they convert the arguments or the result of a call, they may
 * throw `Disallowed` to refuse that call. If `down` throws it for a stored entry, a rollback sets that entry aside.
 */
export interface ValueChange<Old, New> {
  /** Converts an old value to the new type. */
  readonly up: (value: Old, convert: Convert) => New
  /** Converts a new value to the old type. */
  readonly down: (value: New, convert: Convert) => Old
  /**
   * Describes the data that `up` discards on purpose. Set it to allow that loss. Otherwise a peer refuses the upgrade if `up` followed by
   * `down` does not restore a stored entry.
   */
  readonly loses?: string
}

/**
 * Converts the fields of an object. `up` and `down` receive the whole object, and return only the fields that they compute. Instar
 * automatically converts all other fields that both types have. If `up` or `down` returns a field unchanged, Instar converts that field
 * automatically too.
 */
export interface FieldChange<Old, New, Renamed, Added extends keyof New, Removed extends keyof Old> {
  /** The new name of each renamed field, by its old name. */
  readonly renamed?: Renamed & Readonly<Record<Exclude<keyof Renamed, keyof Old>, never>>
  /** The value to use for each new field when Instar converts an old caller's value or an old stored entry. */
  readonly added?: { readonly [Key in Added]: New[Key] }
  /** The value that old callers see for each field that the new type drops. */
  readonly removed?: { readonly [Key in Removed]: Old[Key] }
  /** Converts an old value to the new type. */
  readonly up?: (value: Old, convert: Convert) => NoInfer<Computed<Old, New, Renamed[keyof Renamed] | Added>>
  /** Converts a new value to the old type. */
  readonly down?: (value: New, convert: Convert) => NoInfer<Computed<New, Old, keyof Renamed | Removed>>
  /**
   * Names the old fields of which `up` discards something on purpose, each with a description: `{ createdAt: 'the seconds' }`. A peer
   * refuses the upgrade if `up` followed by `down` does not restore any other field of a stored entry.
   */
  readonly loses?: { readonly [Key in keyof Old]?: string }
}

/**
 * The return type of an `up` or `down` function. The result must include each field that `To` has and `From` lacks. The fields in
 * `Explained` are exempt, because they are declared as renamed, added or removed. A nested object may be returned unconverted.
 */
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
 * Replaces the derived conversion of one collection. Give either `renamed`, or a function for each version that has a collection of this
 * name. A function converts one entry. It may write any number of entries to any collections, and must always give the same result. No two
 * entries may write the same key.
 */
export interface CollectionChange<
  Old = never,
  New = never,
  OldEntry extends readonly unknown[] = [unknown, unknown],
  NewEntry extends readonly unknown[] = [unknown, unknown]
> {
  /** The collection's name in the new version. Instar still derives its conversion. */
  readonly renamed?: string
  /** Converts an entry of the old collection. It can read other old entries by their keys, or through a unique index. */
  up?(
    key: OldEntry[0],
    value: OldEntry[1],
    states: CollectionChangeStates<ReadOnlyCollectionsOf<Old>, WriteOnlyCollectionsOf<New>>
  ): unknown
  /** Converts an entry of the new collection in a rollback. It can also read ranges. The peer sets the original entry aside. */
  down?(
    key: NewEntry[0],
    value: NewEntry[1],
    states: CollectionChangeStates<WriteOnlyCollectionsOf<Old>, ReadOnlyCollectionsOf<New>>
  ): unknown
}

/** The collections that a function of a {@link CollectionChange} reads and writes. */
export interface CollectionChangeStates<OldCollections, NewCollections> {
  readonly oldCollections: OldCollections
  readonly newCollections: NewCollections
  readonly convert: Convert
}

/** The option `collections` of a derived upgrade. */
export type CollectionChanges<Old, New> = {
  readonly [Name in keyof Old | keyof New]?: CollectionChange<Old, New, EntryOf<Old, Name>, EntryOf<New, Name>>
}

type EntryOf<Definitions, Name> = Name extends keyof Definitions
  ? Definitions[Name] extends CollectionDefinition<infer Key, infer Type, unknown>
    ? [StandardSchemaV1.InferOutput<Key>, StandardSchemaV1.InferOutput<Type>]
    : never
  : never

/**
 * The types of the JSON values outside collections. Each value in this record is the old type, or a pair of the old and the new type.
 *
 * Each name in this record selects the entries that have the type. A name can be a key, a key prefix that ends before a `/`, or the name of
 * a sublevel. Nested sublevels are joined by `/`, and `*` stands for any text without `/`. If several names match an entry, the longest
 * name applies.
 */
export type StoredTypes = Readonly<
  Record<string, StandardSchemaV1 | readonly [old: StandardSchemaV1, next: StandardSchemaV1]>
>

/**
 * The hand-written methods of a derived simulation object. If a method is given as a string, every call to it is refused, and the string is
 * the reason.
 */
export type MethodsByHand<Serves extends Contract, Delegate extends Contract> = {
  readonly [M in keyof Serves['methods']]?:
    | string
    | ((
        args: Parameters<DelegateOf<Serves>[M]>,
        ctx: SimulationContext<Delegate>,
        convert: Convert
      ) => ReturnType<ObjectOf<Serves>[M]>)
}

// The authors' API for typed collections. `collection` only records its arguments. The host interprets them; see `../collections`.

import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { StateIterator } from './state-view.js'

/** A value that an index can sort, or that a tuple in a key can hold. */
export type KeyPart = string | number | bigint | boolean | Date | Uint8Array | null

/** The key of an entry. Keys sort in their natural order, and tuples sort part by part. */
export type CollectionKey = string | number | readonly KeyPart[]

/** An index: its field paths, or an object with those paths and `unique`. */
export type IndexInit<Path extends string = string> =
  | readonly Path[]
  | { readonly fields: readonly Path[]; readonly unique?: boolean }

/** The types and the indexes of a collection. Create it with {@link collection}. */
export interface CollectionDefinition<
  Key extends StandardSchemaV1 = StandardSchemaV1,
  Value extends StandardSchemaV1 = StandardSchemaV1,
  Indexes = Readonly<Record<string, IndexInit>>
> {
  readonly instar: 'collection'
  readonly key: Key
  readonly value: Value
  readonly indexes: Indexes
}

/** The collections of a class, by name. Each is stored in the sublevel with its name. */
export type CollectionDefinitions = Readonly<Record<string, CollectionDefinition>>

/** The collections of a class that declares none. */
// oxlint-disable-next-line typescript/no-generated-empty-object-type -- it has no keys on purpose
export type NoCollections = Readonly<Record<never, never>>

/**
 * Declares a typed collection, for the option `collections` of `defineClass`. Both validators must be synchronous, and must not transform
 * their values. Defaults and normalisations such as `trim` are allowed.
 *
 * An index is a list of field paths, such as `['status', 'author.name']`. One path may pass through a list, as `tags[]` does. The index then
 * has a row for each item. A unique index ignores entries in which one of its fields is absent or null.
 */
export function collection<
  Key extends StandardSchemaV1<unknown, CollectionKey>,
  Value extends StandardSchemaV1,
  const Indexes extends Readonly<Record<string, IndexInit<FieldPath<Output<Value>>>>> = NoCollections
>(key: Key, value: Value, options: { readonly indexes?: Indexes } = {}): CollectionDefinition<Key, Value, Indexes> {
  return { instar: 'collection', key, value, indexes: options.indexes ?? ({} as Indexes) }
}

/**
 * Selects entries by their keys, or by the fields of an index. The options are those of Level, plus `prefix`. A bound that is a tuple may
 * omit its last parts, and then compares only the others.
 */
export interface CollectionRange<Bound> {
  /** Selects the tuples that begin with these parts, or the strings that begin with this text. */
  readonly prefix?: Bound | undefined
  readonly gt?: Bound | undefined
  readonly gte?: Bound | undefined
  readonly lt?: Bound | undefined
  readonly lte?: Bound | undefined
  readonly reverse?: boolean | undefined
  /** The maximum number of entries. If it is negative or absent, there is no limit. */
  readonly limit?: number | undefined
}

/** Reads a range of entries, in the order of their keys or of an index. */
export interface CollectionRanges<Key, Value, Bound> {
  /** Returns the key and the value of each entry. */
  iterator(range?: CollectionRange<Bound>): StateIterator<[Key, Value]>
  /** Returns the keys of the entries. */
  keys(range?: CollectionRange<Bound>): StateIterator<Key>
  /** Returns the values of the entries. */
  values(range?: CollectionRange<Bound>): StateIterator<Value>
}

/**
 * Reads a collection in the order of an index. Entries with equal fields have the order of their keys. To continue after an entry, end the
 * bound with that entry's key: `gt: [status, createdAt, key]`.
 */
export interface CollectionIndex<Key, Value, Fields extends readonly unknown[]> extends CollectionRanges<
  Key,
  Value,
  Prefixes<[...Fields, Key]>
> {
  /** Returns the value of the first entry with these fields, or `undefined`. */
  get(...fields: Fields): Promise<Value | undefined>
  /** Returns the key of the first entry with these fields, or `undefined`. */
  getKey(...fields: Fields): Promise<Key | undefined>
}

/** The fields of each index of a collection, by the index's name. */
type IndexFields = Readonly<Record<string, readonly unknown[]>>

/** Reads a collection. Values have their defaults, and keep the fields that their type does not declare. */
export interface ReadOnlyCollection<Key, Value, Indexes extends IndexFields = NoCollections> extends CollectionRanges<
  Key,
  Value,
  Key extends readonly unknown[] ? Prefixes<Key> : Key
> {
  /** Returns the value of a key, or `undefined`. */
  get(key: Key): Promise<Value | undefined>
  /** Returns the values of several keys, in the same order. */
  getMany(keys: readonly Key[]): Promise<Array<Value | undefined>>
  /** Returns whether the key has a value. */
  has(key: Key): Promise<boolean>
  /** Returns one of the collection's indexes. */
  index<Name extends keyof Indexes & string>(name: Name): CollectionIndex<Key, Value, Indexes[Name]>
  /** Returns the typed key and value of an entry that a transform has received, or `undefined` if it belongs to other data. */
  decode(entry: { readonly sublevel: readonly string[] }): [Key, Value] | undefined
}

/** Reads and writes a collection during one request. Its indexes change in the same atomic write as its entries. */
export interface Collection<
  Key,
  Value,
  Indexes extends IndexFields = NoCollections,
  Input = Value
> extends ReadOnlyCollection<Key, Value, Indexes> {
  /**
   * Validates an entry and writes it, replacing any existing value of the key.
   * @throws TypeError with the path of the invalid part; Failed if another entry has the same fields in a unique index
   */
  put(key: Key, value: Input): Promise<void>
  /** Removes a key. It is not an error if the key does not exist. */
  del(key: Key): Promise<void>
  /** Makes several writes, in order. If one fails, none takes effect. */
  batch(
    operations: ReadonlyArray<
      { readonly type: 'put'; readonly key: Key; readonly value: Input } | { readonly type: 'del'; readonly key: Key }
    >
  ): Promise<void>
  /** Removes every entry in the range. */
  clear(range?: CollectionRange<Key extends readonly unknown[] ? Prefixes<Key> : Key>): Promise<void>
}

/** The type of `ctx.collections` for these definitions. */
export type CollectionsOf<Definitions> = {
  readonly [Name in keyof Definitions]: Definitions[Name] extends CollectionDefinition<infer K, infer V, infer I>
    ? Collection<Output<K>, Output<V>, FieldsByIndex<Output<V>, I>, StandardSchemaV1.InferInput<V>>
    : never
}

/** The collections of a state that a transform reads. */
export type ReadOnlyCollectionsOf<Definitions> = {
  readonly [Name in keyof Definitions]: Definitions[Name] extends CollectionDefinition<infer K, infer V, infer I>
    ? ReadOnlyCollection<Output<K>, Output<V>, FieldsByIndex<Output<V>, I>>
    : never
}

/** The collections of a state that is built entry by entry. A conversion can only add entries to them. */
export type WriteOnlyCollectionsOf<Definitions> = {
  readonly [Name in keyof Definitions]: Definitions[Name] extends CollectionDefinition<infer K, infer V, unknown>
    ? Pick<Collection<Output<K>, Output<V>, NoCollections, StandardSchemaV1.InferInput<V>>, 'put'>
    : never
}

type Output<Type extends StandardSchemaV1> = StandardSchemaV1.InferOutput<Type>

/** A tuple and all of its beginnings. */
type Prefixes<Tuple extends readonly unknown[]> = Tuple extends readonly [...infer Start, unknown]
  ? Readonly<Tuple> | Prefixes<Start>
  : Readonly<Tuple>

/** The paths of the sortable fields of a type, down to four levels. The build checks the paths in a type that is `unknown` here. */
type FieldPath<Value, Depth extends readonly unknown[] = []> = unknown extends Value
  ? string
  : Depth['length'] extends 4
    ? never
    : Value extends KeyPart | readonly unknown[] | undefined
      ? never
      : { [Key in keyof Value & string]-?: `${Key}${PathBelow<Value[Key], [...Depth, Key]>}` }[keyof Value & string]

type PathBelow<Field, Depth extends readonly unknown[]> = unknown extends Field
  ? string
  : Field extends KeyPart
    ? ''
    : Field extends ReadonlyArray<infer Item>
      ? `[]${Item extends KeyPart ? '' : `.${FieldPath<Item, Depth>}`}`
      : `.${FieldPath<Field, Depth>}`

type FieldAt<Value, Path> = Path extends `${infer First}.${infer Rest}`
  ? FieldAt<FieldAt<Value, First>, Rest>
  : Path extends `${infer Key}[]`
    ? ItemOf<FieldAt<Value, Key>>
    : unknown extends Value
      ? KeyPart | undefined
      : Value extends unknown
        ? Path extends keyof Value
          ? Value[Path]
          : undefined
        : never

type ItemOf<List> = List extends ReadonlyArray<infer Item> ? Item : never

type FieldsAt<Value, Paths> = Paths extends readonly unknown[]
  ? { -readonly [I in keyof Paths]: FieldAt<Value, Paths[I]> }
  : never

type FieldsByIndex<Value, Indexes> = {
  readonly [Name in keyof Indexes]: Extract<
    FieldsAt<Value, Indexes[Name] extends { readonly fields: infer Paths } ? Paths : Indexes[Name]>,
    readonly unknown[]
  >
}

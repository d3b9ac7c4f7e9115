/**
 * How keys or values are encoded. Either the name of an encoding in level-transcoder, or an object with the same fields as its encodings.
 */
export type Encoding =
  | 'utf8'
  | 'json'
  | 'buffer'
  | 'view'
  | 'hex'
  | 'base64'
  | {
      readonly name: string
      readonly format: 'buffer' | 'view' | 'utf8'
      /** Encodes a key or value into the format that `format` names. */
      encode(data: never): unknown
      /** Reverses `encode`. */
      decode(data: never): unknown
    }

/** Encodings for one operation. They replace the default encodings. */
export interface EncodingOptions {
  readonly keyEncoding?: Encoding
  readonly valueEncoding?: Encoding
}

/** Selects a key range, the iteration order, and the maximum number of entries. */
export interface RangeOptions<K> {
  readonly gt?: K
  readonly gte?: K
  readonly lt?: K
  readonly lte?: K
  readonly reverse?: boolean
  /** The maximum number of entries. If it is negative or absent, there is no limit. */
  readonly limit?: number
}

/** One write of a batch. */
export type BatchOperation<K, V> =
  | ({ readonly type: 'put'; readonly key: K; readonly value: V } & EncodingOptions)
  | ({ readonly type: 'del'; readonly key: K } & Pick<EncodingOptions, 'keyEncoding'>)

/** Returns entries in the order of their keys. It does not see writes that are made after its creation. */
export interface StateIterator<T> extends AsyncIterable<T> {
  /** Returns the next entry, or `undefined` at the end. */
  next(): Promise<T | undefined>
  /** Returns up to `size` entries. At the end, the array is empty. */
  nextv(size: number): Promise<T[]>
  /** Returns all remaining entries. The caller must make sure that they fit into memory. */
  all(): Promise<T[]>
  /** Ends the iteration early. An iterator that is not closed ends with the request. */
  close(): Promise<void>
}

/**
 * Reads the state of a class. The state is an ordered map from keys to values, with the interface of the package abstract-level. By
 * default, keys are encoded as `utf8` and values as `json`.
 */
export interface ReadOnlyStateView<K = string, V = unknown> {
  /** Returns the value of a key, or `undefined`. */
  get<KT = K, VT = V>(key: KT, options?: EncodingOptions): Promise<VT | undefined>
  /** Returns the values of several keys, in the same order. */
  getMany<KT = K, VT = V>(keys: readonly KT[], options?: EncodingOptions): Promise<Array<VT | undefined>>
  /** Returns whether the key has a value. */
  has<KT = K>(key: KT, options?: Pick<EncodingOptions, 'keyEncoding'>): Promise<boolean>
  /** Returns entries in the order of their keys. */
  iterator<KT = K, VT = V>(options?: RangeOptions<KT> & EncodingOptions): StateIterator<[KT, VT]>
  /** Returns keys in order. */
  keys<KT = K>(options?: RangeOptions<KT> & EncodingOptions): StateIterator<KT>
  /** Returns values in the order of their keys. */
  values<KT = K, VT = V>(options?: RangeOptions<KT> & EncodingOptions): StateIterator<VT>
  /** Returns the part of the state whose keys begin with `!name!`. */
  sublevel<KT = string, VT = unknown>(name: string, options?: EncodingOptions): ReadOnlyStateView<KT, VT>
}

/**
 * Reads and writes the state of a class during one request. A query sees the state as it was when the query began. A command sees its own
 * writes and those of earlier commands (§9). After the request, every use throws.
 */
export interface StateView<K = string, V = unknown> extends ReadOnlyStateView<K, V> {
  /** Writes a value, replacing any existing value of the key. */
  put<KT = K, VT = V>(key: KT, value: VT, options?: EncodingOptions): Promise<void>
  /** Removes a key. It is not an error if the key does not exist. */
  del<KT = K>(key: KT, options?: Pick<EncodingOptions, 'keyEncoding'>): Promise<void>
  /** Makes several writes, in order. */
  batch<KT = K, VT = V>(operations: ReadonlyArray<BatchOperation<KT, VT>>, options?: EncodingOptions): Promise<void>
  /** Removes every key in the range. */
  clear<KT = K>(options?: RangeOptions<KT> & Pick<EncodingOptions, 'keyEncoding'>): Promise<void>
  sublevel<KT = string, VT = unknown>(name: string, options?: EncodingOptions): StateView<KT, VT>
}

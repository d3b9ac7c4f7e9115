import { Transcoder, type Encoding as TranscodedEncoding } from 'level-transcoder'
import type {
  BatchOperation,
  Encoding,
  EncodingOptions,
  RangeOptions,
  StateIterator,
  StateView
} from '../definition/state-view.js'
import type { EntryChunkIterator, StateAccess } from './access.js'
import type { ByteKey, ByteKeyRange } from './write-layer.js'
import { assertEntryWithinLimits } from './write-limits.js'

export type StateCodec = TranscodedEncoding<unknown, Buffer, unknown>

const transcoder = new Transcoder<Buffer>(['buffer'])
const utf8 = codecOf('utf8')
const json = codecOf('json')
const ascii = /^[\x00-\x7f]*$/

/**
 * The state that the author's code reads and writes as `ctx.state`. It has the same methods as an abstract-level database, and a test
 * checks that both behave alike. It does not extend abstract-level's class, because constructing that class would cost more than a whole
 * request.
 */
export class PrefixedStateView implements StateView {
  readonly #access: StateAccess
  readonly #prefix: ByteKey
  readonly #keyCodec: StateCodec
  readonly #valueCodec: StateCodec

  constructor(access: StateAccess, prefix: ByteKey, keyCodec: StateCodec = utf8, valueCodec: StateCodec = json) {
    this.#access = access
    this.#prefix = prefix
    this.#keyCodec = keyCodec
    this.#valueCodec = valueCodec
  }

  async get<VT>(key: unknown, options?: EncodingOptions): Promise<VT | undefined> {
    return this.#decode(this.#access.read(this.#toFullKey(key, options)), options) as VT | undefined
  }

  async getMany<VT>(keys: readonly unknown[], options?: EncodingOptions): Promise<Array<VT | undefined>> {
    return keys.map(key => this.#decode(this.#access.read(this.#toFullKey(key, options)), options) as VT | undefined)
  }

  async has(key: unknown, options?: EncodingOptions): Promise<boolean> {
    return this.#access.read(this.#toFullKey(key, options)) !== undefined
  }

  async put(key: unknown, value: unknown, options?: EncodingOptions): Promise<void> {
    const fullKey = this.#toFullKey(key, options)
    return this.#access.write(fullKey, this.#encode(fullKey, value, options))
  }

  async del(key: unknown, options?: EncodingOptions): Promise<void> {
    return this.#access.write(this.#toFullKey(key, options), null)
  }

  async batch<KT, VT>(operations: ReadonlyArray<BatchOperation<KT, VT>>, options?: EncodingOptions): Promise<void> {
    // Encode everything before the first write, so that an invalid operation cannot leave half a batch behind.
    const writes = operations.map((operation): [ByteKey, Buffer | null] => {
      const encodings = options === undefined ? operation : { ...options, ...operation }
      const key = this.#toFullKey(operation.key, encodings)
      return [key, operation.type === 'put' ? this.#encode(key, operation.value, encodings) : null]
    })
    for (const [key, value] of writes) {
      const written = this.#access.write(key, value)
      if (written !== undefined) await written
    }
  }

  iterator<KT, VT>(options: RangeOptions<KT> & EncodingOptions = {}): StateIterator<[KT, VT]> {
    const key = this.#keyDecoder(options)
    return this.#iterate(options, (fullKey, value) => [key(fullKey), this.#decode(value, options)] as [KT, VT])
  }

  keys<KT>(options: RangeOptions<KT> & EncodingOptions = {}): StateIterator<KT> {
    const key = this.#keyDecoder(options)
    return this.#iterate(options, fullKey => key(fullKey) as KT)
  }

  values<KT, VT>(options: RangeOptions<KT> & EncodingOptions = {}): StateIterator<VT> {
    return this.#iterate(options, (_, value) => this.#decode(value, options) as VT)
  }

  async clear<KT>(options: RangeOptions<KT> & EncodingOptions = {}): Promise<void> {
    const { range, limit } = this.#range(options)
    this.#access.begin()
    const source = this.#access.entries(range, options.reverse === true, limit)
    try {
      let left = limit < 0 ? Infinity : limit
      while (left > 0) {
        const entries = await source.next(Math.min(left, 1000))
        if (entries.length === 0) break
        left -= entries.length
        for (const [key] of entries) {
          const written = this.#access.write(key, null)
          if (written !== undefined) await written
        }
      }
    } finally {
      await source.close()
      this.#access.end()
    }
  }

  sublevel<KT, VT>(name: string, options: EncodingOptions = {}): StateView<KT, VT> {
    return new PrefixedStateView(
      this.#access,
      `${this.#prefix}!${validateSublevelName(name)}!`,
      options.keyEncoding === undefined ? utf8 : codecOf(options.keyEncoding),
      options.valueEncoding === undefined ? json : codecOf(options.valueEncoding)
    )
  }

  #iterate<KT, T>(
    options: RangeOptions<KT> & EncodingOptions,
    convert: (key: ByteKey, value: Buffer) => T
  ): StateIterator<T> {
    const { range, limit } = this.#range(options)
    return new ViewIterator(this.#access.entries(range, options.reverse === true, limit), limit, convert)
  }

  #range<KT>(options: RangeOptions<KT> & EncodingOptions): { range: ByteKeyRange; limit: number } {
    const bound = (key: KT): ByteKey => this.#prefix + this.#encodeKey(key, options)
    const { gt, gte, lt, lte } = options
    const lower = gte ?? gt
    const upper = lte ?? lt
    const limit = options.limit
    return {
      limit: limit !== undefined && Number.isInteger(limit) && limit >= 0 ? limit : -1,
      range: {
        lower: lower === undefined ? this.#prefix : bound(lower),
        lowerInside: lower === undefined || gte !== undefined,
        upper: upper === undefined ? toPrefixUpperBound(this.#prefix) : bound(upper),
        upperInside: upper !== undefined && lte !== undefined
      }
    }
  }

  #toFullKey(key: unknown, options: EncodingOptions | undefined): ByteKey {
    if (key === null || key === undefined)
      throw createLevelError('LEVEL_INVALID_KEY', 'a key cannot be null or undefined')
    const bytes = this.#encodeKey(key, options)
    // UTF-8 turns each half of a surrogate pair into U+FFFD, so different keys would name the same entry.
    if (typeof key === 'string' && !key.isWellFormed() && bytes === encodeAsUtf8(key))
      throw createLevelError('LEVEL_INVALID_KEY', 'a key has half of a surrogate pair: use key.toWellFormed()')
    return this.#prefix + bytes
  }

  #encodeKey(key: unknown, options: EncodingOptions | undefined): ByteKey {
    const codec = options?.keyEncoding === undefined ? this.#keyCodec : codecOf(options.keyEncoding)
    if (codec === utf8 && typeof key === 'string' && ascii.test(key)) return key
    return codec.encode(key).toString('latin1')
  }

  #keyDecoder(options: EncodingOptions): (fullKey: ByteKey) => unknown {
    const codec = options.keyEncoding === undefined ? this.#keyCodec : codecOf(options.keyEncoding)
    const prefixBytes = this.#prefix.length
    return fullKey => codec.decode(Buffer.from(fullKey.slice(prefixBytes), 'latin1'))
  }

  #encode(fullKey: ByteKey, value: unknown, options: EncodingOptions | undefined): Buffer {
    if (value === null || value === undefined) {
      throw createLevelError('LEVEL_INVALID_VALUE', 'a value cannot be null or undefined')
    }
    const codec = options?.valueEncoding === undefined ? this.#valueCodec : codecOf(options.valueEncoding)
    const bytes = codec.encode(value)
    const { limits } = this.#access
    if (limits !== undefined) assertEntryWithinLimits(limits, 'ctx.state', fullKey.length - this.#prefix.length, bytes)
    // Copy the bytes, because the author's code can change the buffer later.
    return codec === json || codec === utf8 ? bytes : Buffer.from(bytes)
  }

  #decode(bytes: Buffer | undefined, options: EncodingOptions | undefined): unknown {
    if (bytes === undefined) return undefined
    const codec = options?.valueEncoding === undefined ? this.#valueCodec : codecOf(options.valueEncoding)
    return codec.decode(codec === json || codec === utf8 ? bytes : Buffer.from(bytes))
  }
}

/** Decodes a stored key. The caller must first strip the state prefix and the sublevel names. */
export function toDecodedStateKey(key: ByteKey, { keyEncoding }: EncodingOptions = {}): unknown {
  if (keyEncoding === undefined && ascii.test(key)) return key
  return (keyEncoding === undefined ? utf8 : codecOf(keyEncoding)).decode(Buffer.from(key, 'latin1'))
}

/** Decodes a stored value. The result never shares memory with `bytes`. */
export function toDecodedStateValue(bytes: Buffer, { valueEncoding }: EncodingOptions = {}): unknown {
  const codec = valueEncoding === undefined ? json : codecOf(valueEncoding)
  return codec.decode(codec === json || codec === utf8 ? bytes : Buffer.from(bytes))
}

function encodeAsUtf8(text: string): ByteKey {
  return Buffer.from(text).toString('latin1')
}

function codecOf(encoding: Encoding): StateCodec {
  return transcoder.encoding(encoding as 'json')
}

/** Returns the first key after all keys with the prefix. The prefix must end with `!`. */
export function toPrefixUpperBound(prefix: ByteKey): ByteKey {
  return `${prefix.slice(0, -1)}"`
}

/** Returns the range of all keys with the prefix. The prefix must end with `!`. */
export function toPrefixKeyRange(prefix: ByteKey): ByteKeyRange {
  return { lower: prefix, lowerInside: true, upper: toPrefixUpperBound(prefix), upperInside: false }
}

/** Returns the parts of a range that lie outside these prefixes, in order. Each prefix must end with `!`. */
export function subtractPrefixes(range: ByteKeyRange, prefixes: readonly ByteKey[]): ByteKeyRange[] {
  const ranges: ByteKeyRange[] = []
  let rest = range
  for (const prefix of prefixes.toSorted()) {
    const end = toPrefixUpperBound(prefix)
    if (end <= rest.lower || prefix > rest.upper) continue
    if (prefix > rest.lower) ranges.push({ ...rest, upper: prefix, upperInside: false })
    rest = { ...rest, lower: end, lowerInside: true }
  }
  return rest.lower > rest.upper ? ranges : [...ranges, rest]
}

/**
 * Checks the name of a sublevel as abstract-level does. Removes `!` at both ends. Allows only characters that keep the entries of different
 * sublevels apart.
 */
function validateSublevelName(name: string): string {
  const trimmed = name.replace(/^!+|!+$/g, '')
  if (!/^[#-~]+$/.test(trimmed)) {
    throw createLevelError(
      'LEVEL_INVALID_PREFIX',
      `a sublevel's name may use only bytes from # to ~, but it is ${JSON.stringify(name)}`
    )
  }
  return trimmed
}

function createLevelError(code: string, message: string): Error {
  return Object.assign(new TypeError(message), { code })
}

const readAheadCount = 100

/** Returns entries one by one or in groups, like the iterators of the package abstract-level. */
export class ViewIterator<T> implements StateIterator<T> {
  readonly #source: EntryChunkIterator
  readonly #convert: (key: ByteKey, value: Buffer) => T
  #left: number
  /** Entries that were read but not returned yet, in reverse order. */
  #ahead: Array<[ByteKey, Buffer]> = []
  #closed = false

  constructor(source: EntryChunkIterator, limit: number, convert: (key: ByteKey, value: Buffer) => T) {
    this.#source = source
    this.#convert = convert
    this.#left = limit < 0 ? Infinity : limit
  }

  async next(): Promise<T | undefined> {
    this.#assertOpen()
    if (this.#left <= 0) return undefined
    if (this.#ahead.length === 0)
      this.#ahead = (await this.#source.next(Math.min(readAheadCount, this.#left))).reverse()
    const entry = this.#ahead.pop()
    if (entry === undefined) {
      this.#left = 0
      return undefined
    }
    this.#left--
    return this.#convert(...entry)
  }

  async nextv(size: number): Promise<T[]> {
    if (!Number.isInteger(size)) throw new TypeError('the number of entries must be an integer')
    const found: T[] = []
    while (found.length < Math.max(size, 1)) {
      const item = await this.next()
      if (item === undefined) break
      found.push(item)
    }
    return found
  }

  async all(): Promise<T[]> {
    const found: T[] = []
    try {
      for (let item = await this.next(); item !== undefined; item = await this.next()) found.push(item)
    } finally {
      await this.close()
    }
    return found
  }

  async close(): Promise<void> {
    if (this.#closed) return
    this.#closed = true
    this.#ahead = []
    await this.#source.close()
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<T, void, void> {
    try {
      for (let item = await this.next(); item !== undefined; item = await this.next()) yield item
    } finally {
      await this.close()
    }
  }

  #assertOpen(): void {
    if (this.#closed) throw new Error('the iterator is closed')
  }
}

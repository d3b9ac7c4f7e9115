import { hash, randomBytes } from 'node:crypto'
import { InstarError } from '@instar/core'
import type { DataDirectory } from '@instar/network/store'
import type { NewToken, ShownToken, TokenRequest } from './token-schema.js'

/** The prefix of every token secret. It distinguishes the peer's tokens from the service's own credentials in `Authorization`. */
export const tokenPrefix = 'instar_'

const storeKey = 'http-tokens'
const tokensMax = 1000

/** The bearer tokens of one peer's HTTP listener. Only the SHA-256 hashes of their secrets are stored. */
export class Tokens {
  readonly #directory: Pick<DataDirectory, 'store' | 'audit'>
  readonly #wallMs: () => number
  #byHash = new Map<string, ShownToken>()
  #lastChange: Promise<unknown> = Promise.resolve()
  #onRevoked: ((name: string) => Promise<void>) | undefined

  constructor(directory: Pick<DataDirectory, 'store' | 'audit'>, wallMs: () => number) {
    this.#directory = directory
    this.#wallMs = wallMs
  }

  /** Reads the stored tokens. Call it before all other methods. */
  async start(): Promise<void> {
    const stored = await this.#directory.store.readValue(storeKey)
    if (stored !== undefined)
      this.#byHash = new Map(JSON.parse(Buffer.from(stored).toString()) as Array<[string, ShownToken]>)
  }

  onRevoked(listener: (name: string) => Promise<void>): void {
    this.#onRevoked = listener
  }

  find(secret: string): ShownToken | undefined {
    return this.#byHash.get(hash('sha256', secret))
  }

  list(): ShownToken[] {
    return [...this.#byHash.values()]
  }

  /** @throws InstarError BadInput, DiskFull */
  create(request: TokenRequest): Promise<NewToken> {
    return this.#inTurn(async () => {
      const { name } = request
      if (this.list().some(each => each.name === name))
        throw new InstarError('BadInput', `The token ${name} exists already: revoke it, or choose another name.`)
      if (this.#byHash.size >= tokensMax)
        throw new InstarError('BadInput', `A peer has at most ${tokensMax} tokens: revoke one first.`)
      const secret = `${tokenPrefix}${randomBytes(32).toString('base64url')}`
      const token = { ...request, created: new Date(this.#wallMs()).toISOString() }
      await this.#directory.audit.append({ event: 'tokenCreated', name })
      await this.#write([...this.#byHash, [hash('sha256', secret), token]])
      return { ...token, secret }
    })
  }

  /** @throws InstarError BadInput, DiskFull */
  revoke(name: string): Promise<void> {
    return this.#inTurn(async () => {
      const others = [...this.#byHash].filter(([, token]) => token.name !== name)
      if (others.length === this.#byHash.size)
        throw new InstarError(
          'BadInput',
          `This peer has no token ${name}: \`instar service token list\` shows the names.`
        )
      await this.#write(others)
      await this.#onRevoked?.(name)
      await this.#directory.audit.append({ event: 'tokenRevoked', name })
    })
  }

  async #write(entries: Array<[string, ShownToken]>): Promise<void> {
    await this.#directory.store.writeValue(storeKey, Buffer.from(JSON.stringify(entries)))
    this.#byHash = new Map(entries)
  }

  /** Runs one change at a time, so that creating a token cannot undo a concurrent revocation of another token. */
  #inTurn<T>(change: () => Promise<T>): Promise<T> {
    const done = this.#lastChange.then(change, change)
    this.#lastChange = done
    return done
  }
}

// A password hash is slow on purpose, and a check computes each one several times: to choose a call, to predict it, and to make it. These
// functions are pure, so the process of a check remembers their results.

import crypto from 'node:crypto'
import { syncBuiltinESMExports } from 'node:module'
import { serialize } from 'node:v8'

const resultsMax = 10_000
let derivationCount = 0

type Derive = (...args: readonly unknown[]) => Buffer
type Callback = (error: Error | null, key?: Buffer) => void

/** Returns how many keys this process has really derived since {@link cacheKeyDerivations}. */
export function countKeyDerivations(): number {
  return derivationCount
}

/** Makes `scrypt` and `pbkdf2` of `node:crypto` remember their results. Call this function before the author's modules load. */
export function cacheKeyDerivations(): void {
  for (const name of ['scrypt', 'pbkdf2'] as const) {
    const derive = memoise(crypto[`${name}Sync`] as Derive)
    const deriveLater = (...args: readonly unknown[]): void =>
      void setImmediate(args.at(-1) as Callback, null, derive(...args.slice(0, -1)))
    Object.assign(crypto, { [`${name}Sync`]: derive, [name]: deriveLater })
  }
  syncBuiltinESMExports()
}

function memoise(derive: Derive): Derive {
  const results = new Map<string, Buffer>()
  return (...args) => {
    if (results.size >= resultsMax) results.clear()
    const key = results.getOrInsertComputed(serialize(args).toString('latin1'), () => {
      derivationCount++
      return derive(...args)
    })
    // Return a copy, because the caller may overwrite the key after use.
    return Buffer.from(key)
  }
}

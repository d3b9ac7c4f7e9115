import { isList, partsOf, withPart, type Accepts, type Arguments } from './parts.js'

/**
 * The smallest and largest values that argument validators accept. The check tries these boundary values on every method of every version.
 */
export interface Limits {
  readonly numbers: readonly number[]
  readonly textLengths: readonly number[]
  readonly listLengths: readonly number[]
}

/**
 * The search for a validator's limits stops at these sizes. Larger numbers would overflow sums, and longer values would slow down the
 * check.
 */
const searchedMax = { numbers: 2 ** 40, textLengths: 10_001, listLengths: 257 } as const

/** Finds the limits of validators by trying values. This works with every library, and also with refinements that no schema describes. */
export function limitsOf(calls: ReadonlyArray<{ readonly args: Arguments; readonly accepts: Accepts }>): Limits {
  const found = { numbers: new Set<number>(), textLengths: new Set<number>(), listLengths: new Set<number>() }
  for (const { args, accepts } of calls) {
    for (const { path, value } of partsOf(args)) {
      const search = (kind: keyof Limits, from: number, valueOf: (size: number) => unknown): void => {
        const isAccepted = (size: number): boolean => accepts(withPart(args, path, valueOf(size)))
        for (const end of [kind === 'numbers' ? -searchedMax.numbers : 0, searchedMax[kind]]) {
          if (Math.abs(from) > searchedMax[kind] || isAccepted(end)) continue
          const limit = lastAccepted(from, end, isAccepted)
          // Skip the limit if it equals the sample value where the search began. That usually indicates a constant or an enum, not a range.
          if (limit !== from) found[kind].add(limit)
        }
      }
      if (typeof value === 'number' && Number.isFinite(value)) search('numbers', Math.round(value), size => size)
      if (typeof value === 'string') search('textLengths', value.length, size => textOfLength(value, size))
      if (isList(value) && value.length > 0) search('listLengths', value.length, size => listOfLength(value, size))
    }
  }
  return { numbers: [...found.numbers], textLengths: [...found.textLengths], listLengths: [...found.listLengths] }
}

function lastAccepted(accepted: number, refused: number, isAccepted: (size: number) => boolean): number {
  if (Math.abs(refused - accepted) <= 1) return accepted
  const middle = Math.floor((accepted + refused) / 2)
  return isAccepted(middle) ? lastAccepted(middle, refused, isAccepted) : lastAccepted(accepted, middle, isAccepted)
}

/** Left-pads a string. Long strings then differ only at the end, which exposes code that truncates them. */
export function textOfLength(text: string, length: number): string {
  return text.padStart(length, 'a').slice(0, length)
}

export function listOfLength(list: readonly unknown[], length: number): readonly unknown[] {
  return Array.from({ length }, (_, i) => list[i % list.length])
}

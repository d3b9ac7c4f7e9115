import type * as fc from 'fast-check'
import type { Value } from './contracts.ts'

// Argument generators for `instar upgrade check`; this code is not shipped to peers. The generators produce few distinct values, so that
// calls often use the same key.
type Fc = typeof fc

export const arbitraryKey = ({ constantFrom }: Fc) => constantFrom('a', 'ab', 'b')
export const arbitraryText = ({ constantFrom }: Fc) => constantFrom('x', 'y')
export const arbitraryValue = ({ constantFrom }: Fc) => constantFrom<Value>('x', 'y', 1, true)
export const arbitraryLimit = ({ constantFrom }: Fc) => constantFrom(1, 2, 1000)
export const arbitraryVersion = ({ nat }: Fc) => nat(6)
export const arbitraryContext = (fc: Fc) => fc.subarray([0, 1, 2, 3, 4, 5])
export const arbitraryLifetime = ({ constantFrom }: Fc) => constantFrom({}, {}, { ttlMs: 1 }, { ttlMs: 1000 })

import type { StandardSchemaV1 } from '@standard-schema/spec'
import { z } from 'zod'
import { deriveUpgrade, type DeriveOptions } from '../../src/definition/derive/derive.js'
import { defineContract, query, type Change, type Contract, type Method } from '../../src/index.js'

export function contract(methods: Record<string, Method>): Contract {
  return defineContract('Tracker', methods)
}

/** A contract whose only method, `get`, has this result. */
export function contractReturning(type: StandardSchemaV1): Contract {
  return contract({ get: query(z.tuple([]), type) })
}

export function derive(old: Contract, next: Contract, options: Partial<DeriveOptions> = {}) {
  return deriveUpgrade({ old, new: next }, { changes: [], stored: {}, ...options })
}

/** Derives an upgrade between two result types, and returns the converters that it generates for the result. */
export function convertersBetween(old: StandardSchemaV1, next: StandardSchemaV1, ...changes: Change[]) {
  const [method] = derive(contractReturning(old), contractReturning(next), { changes }).derivation.methods
  if (method === undefined) throw new Error('the methods are not paired')
  return method.result
}

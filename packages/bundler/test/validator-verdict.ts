import { command, defineContract, type Contract, type ResultSchema } from '@instar/simulator-runtime'
import { z } from 'zod'
import { compareContracts, summarizeContract, type ContractSummary } from '../src/contract-facts.js'

/** Returns a contract whose method `put` has these validators. */
export function contractWith(input: unknown, output: unknown = z.void()): Contract {
  return defineContract('Box', { put: command(input as never, output as ResultSchema) })
}

/** Summarizes a contract as the build does, which gets the summary from another process. */
export function summarize(contract: Contract): ContractSummary {
  return JSON.parse(JSON.stringify(summarizeContract(contract))) as ContractSummary
}

/** Returns what the readers alone say about a release, without any sample value. */
export function judge(old: Contract, next: Contract): 'same' | 'wider patch' | 'extension' | 'refused' | 'uncompared' {
  const { difference, additions, ofValidators, uncompared } = compareContracts(summarize(old), summarize(next))
  if (ofValidators.some(each => !each.isWidening)) return 'refused'
  if (difference !== undefined) return additions === undefined ? 'refused' : 'extension'
  if (uncompared.length > 0) return 'uncompared'
  return ofValidators.length === 0 ? 'same' : 'wider patch'
}
